//! Certificates and keys from PEM files.

use core::fmt;
use std::fs;
use std::path::Path;

use futures_rustls::pki_types::pem::PemObject;
use futures_rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};

use super::TlsError;

const CHAIN: &str = "certificate chain";
const KEY: &str = "private key";
const AUTHORITIES: &str = "authorities";
const LISTS: &str = "revocation lists";

/// The certificate and key of a node, and the authorities for the verification of peers.
pub struct TlsMaterial {
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) authorities: Vec<CertificateDer<'static>>,
    pub(super) lists: Vec<CertificateRevocationListDer<'static>>,
}

impl TlsMaterial {
    /// Reads PEM texts: the node's certificate, followed by intermediate ones if there are any; its
    /// private key; and the authorities that it trusts.
    ///
    /// The authorities may hold three kinds of sections. A CA certificate accepts every node
    /// certificate that it has signed. Any other certificate is *pinned*: it accepts the node that
    /// holds exactly this certificate, and nothing that is signed with its key. A revocation list
    /// (`X509 CRL`) takes certificates back.
    ///
    /// # Errors
    ///
    /// [`TlsError::Pem`] if a text is not PEM, or the authorities hold anything else,
    /// [`TlsError::Missing`] if what a text should hold is not in it.
    pub fn from_pem(chain: &[u8], key: &[u8], authorities: &[u8]) -> Result<Self, TlsError> {
        let chain = certificates(CHAIN, &text(CHAIN, chain)?)?;
        let key = private_key(&text(KEY, key)?)?;
        let authorities = &text(AUTHORITIES, authorities)?;
        let lists = sections(AUTHORITIES, authorities)?;
        refuse_others(AUTHORITIES, authorities, &["CERTIFICATE", "X509 CRL"])?;
        Ok(Self {
            chain,
            key,
            authorities: certificates(AUTHORITIES, authorities)?,
            lists,
        })
    }

    /// Reads PEM files: see [`from_pem`](Self::from_pem).
    ///
    /// # Errors
    ///
    /// [`TlsError::Read`] if a file cannot be read, and those of [`from_pem`](Self::from_pem).
    pub fn from_files(
        chain: impl AsRef<Path>,
        key: impl AsRef<Path>,
        authorities: impl AsRef<Path>,
    ) -> Result<Self, TlsError> {
        Self::from_pem(
            &read(chain.as_ref())?,
            &read(key.as_ref())?,
            &read(authorities.as_ref())?,
        )
    }

    /// Adds revocation lists from a PEM text of their own.
    ///
    /// # Errors
    ///
    /// [`TlsError::Pem`] if the text is not PEM, or holds anything but revocation lists, or none.
    pub fn with_revocation_lists(mut self, lists: &[u8]) -> Result<Self, TlsError> {
        let lists = &text(LISTS, lists)?;
        let found = sections(LISTS, lists)?;
        refuse_others(LISTS, lists, &["X509 CRL"])?;
        if found.is_empty() {
            return Err(unreadable(LISTS, "there is no section X509 CRL in it"));
        }
        self.lists.extend(found);
        Ok(self)
    }
}

fn unreadable(what: &'static str, error: impl fmt::Display) -> TlsError {
    let error = error.to_string();
    TlsError::Pem { what, error }
}

fn certificates(what: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let read = sections(what, pem)?;
    match labels(pem).first() {
        _ if !read.is_empty() => Ok(read),
        Some(label) => Err(unreadable(
            what,
            format_args!("it holds a section {label}, and no CERTIFICATE"),
        )),
        None => Err(TlsError::Missing { what }),
    }
}

fn sections<T: PemObject>(what: &'static str, pem: &[u8]) -> Result<Vec<T>, TlsError> {
    let read: Result<Vec<_>, _> = T::pem_slice_iter(pem).collect();
    read.map_err(|error| unreadable(what, error))
}

fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| {
        let labels = labels(pem);
        let is_encrypted = labels.iter().any(|label| label == "ENCRYPTED PRIVATE KEY")
            || find(pem, b"Proc-Type: 4,ENCRYPTED");
        match labels.first() {
            _ if is_encrypted => unreadable(
                KEY,
                "it is encrypted; decrypt it: openssl pkey -in KEY.pem -out PLAIN.pem",
            ),
            Some(label) if !label.contains("PRIVATE KEY") => unreadable(
                KEY,
                format_args!("it holds a section {label}, and no PRIVATE KEY"),
            ),
            _ => unreadable(KEY, error),
        }
    })
}

/// Rejects sections that would otherwise be ignored: an operator who adds one expects an effect.
fn refuse_others(what: &'static str, pem: &[u8], allowed: &[&str]) -> Result<(), TlsError> {
    let other = labels(pem)
        .into_iter()
        .find(|label| !allowed.contains(&&**label));
    other.map_or(Ok(()), |label| {
        let allowed = allowed.join(" and ");
        let rule = format!("it holds a section {label}; only {allowed} may be in it");
        Err(unreadable(what, rule))
    })
}

/// Returns the kinds of all sections, such as `CERTIFICATE`.
fn labels(pem: &[u8]) -> Vec<String> {
    let lines = pem.split(|byte| matches!(byte, b'\n' | b'\r'));
    let labels = lines.filter_map(|line| line.strip_prefix(b"-----BEGIN "));
    labels
        .map(|label| {
            let label = String::from_utf8_lossy(label);
            label.trim_end().trim_end_matches('-').to_string()
        })
        .collect()
}

/// Returns a PEM text without the byte-order marks of Windows' editors, which would hide a section.
/// Rejects other formats, which a reader of PEM would treat as a text without sections.
fn text(what: &'static str, bytes: &[u8]) -> Result<Vec<u8>, TlsError> {
    let problem = match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            "it is UTF-16 (it starts with a byte-order mark); save it as ASCII or UTF-8"
        }
        // `PFX` starts with its version, 3, where a certificate or key has a sequence or 0.
        [0x30, 0x82, _, _, 2, 1, 3, ..] => {
            "it is a PKCS#12 archive, not PEM; convert it: openssl pkcs12 -in FILE -nodes"
        }
        [0x30, 0x80..=0x84, ..] | [0x30, _, 2, 1, 0 | 1, ..] => {
            "it is DER, not PEM; convert it: openssl x509 (or pkey, or crl) -inform DER -in FILE"
        }
        // Joined files have a mark before each part.
        _ => {
            return Ok(String::from_utf8_lossy(bytes)
                .replace('\u{feff}', "")
                .into());
        }
    };
    Err(unreadable(what, problem))
}

fn find(bytes: &[u8], wanted: &[u8]) -> bool {
    bytes.windows(wanted.len()).any(|window| window == wanted)
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    fs::read(path).map_err(|error| TlsError::Read {
        path: path.display().to_string(),
        error,
    })
}

impl fmt::Debug for TlsMaterial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsMaterial")
            .field("chain", &self.chain.len())
            .field("authorities", &self.authorities.len())
            .finish_non_exhaustive()
    }
}
