//! The fields of a certificate that operators and the verification need.

use core::fmt;
use core::time::Duration;
use std::time::SystemTime;

use futures_rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Error};
use x509_parser::time::ASN1Time;

/// Subject, serial number, issuer and validity of a certificate, for messages and alerts.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct CertificateInfo {
    /// The distinguished name of its holder, as `CN=node one, O=example`.
    pub subject: String,
    /// The serial number in hexadecimal digits, as OpenSSL prints it: `5e:01:9f`.
    pub serial: String,
    /// The distinguished name of the authority that signed it.
    pub issuer: String,
    /// The start of its validity.
    pub not_before: SystemTime,
    /// The end of its validity.
    pub not_after: SystemTime,
}

impl fmt::Display for CertificateInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "certificate \"{}\" (serial {}, issued by \"{}\", valid from {} to {})",
            self.subject,
            self.serial,
            self.issuer,
            Date(self.not_before),
            Date(self.not_after),
        )
    }
}

/// A parsed certificate.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) info: CertificateInfo,
    /// Whether the certificate may sign others: a CA by its basic constraints, and by its key usage
    /// if it has that extension.
    pub(super) signs: bool,
    pub(super) is_self_issued: bool,
    pub(super) dns_names: Vec<String>,
    pub(super) uris: Vec<String>,
    /// Whether its extended key usage, if there is any, allows to authenticate as a server and as a
    /// client.
    pub(super) server: bool,
    pub(super) client: bool,
}

impl Facts {
    /// # Errors
    ///
    /// A description of the malformed part.
    pub(super) fn of(der: &CertificateDer<'_>) -> Result<Self, String> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|e| e.to_string())?;
        Self::of_parsed(&certificate).map_err(|e| e.to_string())
    }

    fn of_parsed(certificate: &X509Certificate<'_>) -> Result<Self, X509Error> {
        let constraints = certificate.basic_constraints()?;
        let is_ca = constraints.is_some_and(|found| found.value.ca);
        let usage = certificate.key_usage()?;
        let extended = certificate.extended_key_usage()?.map(|found| found.value);
        let (mut dns_names, mut uris) = (Vec::new(), Vec::new());
        let names = certificate.subject_alternative_name()?;
        for name in names.iter().flat_map(|found| &found.value.general_names) {
            match name {
                GeneralName::DNSName(name) => dns_names.push(name.to_ascii_lowercase()),
                GeneralName::URI(uri) => uris.push((*uri).to_owned()),
                _ => {}
            }
        }
        let validity = certificate.validity();
        Ok(Self {
            signs: is_ca && usage.is_none_or(|found| found.value.key_cert_sign()),
            is_self_issued: certificate.subject().as_raw() == certificate.issuer().as_raw(),
            dns_names,
            uris,
            server: extended.is_none_or(|usage| usage.server_auth),
            client: extended.is_none_or(|usage| usage.client_auth),
            info: CertificateInfo {
                subject: certificate.subject().to_string(),
                serial: certificate.raw_serial_as_string(),
                issuer: certificate.issuer().to_string(),
                not_before: time(validity.not_before),
                not_after: time(validity.not_after),
            },
        })
    }

    /// Returns the subject alternative names, for messages.
    pub(super) fn names(&self) -> String {
        let names = [&self.dns_names[..], &self.uris].concat();
        match &names[..] {
            [] => "no DNS name or URI".into(),
            names => names.join(", "),
        }
    }
}

pub(super) fn time(at: ASN1Time) -> SystemTime {
    let seconds = at.timestamp();
    let distance = Duration::from_secs(seconds.unsigned_abs());
    let time = if seconds < 0 {
        SystemTime::UNIX_EPOCH.checked_sub(distance)
    } else {
        SystemTime::UNIX_EPOCH.checked_add(distance)
    };
    time.unwrap_or(SystemTime::UNIX_EPOCH)
}

/// A time in the format `2026-12-24 08:00:00 UTC`.
pub(super) struct Date(pub(super) SystemTime);

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = match self.0.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_secs()),
            Err(before) => i64::try_from(before.duration().as_secs()).map(|seconds| -seconds),
        };
        let time = seconds.ok().and_then(|s| ASN1Time::from_timestamp(s).ok());
        let Some(time) = time.map(|time| time.to_datetime()) else {
            return f.write_str("a year beyond 9999");
        };
        let (hour, minute, second) = time.to_hms();
        write!(f, "{} {hour:02}:{minute:02}:{second:02} UTC", time.date())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, KeyUsagePurpose};

    fn facts(change: impl FnOnce(&mut CertificateParams)) -> Facts {
        let mut params = CertificateParams::new(vec!["n2.c7.synod".into()]).unwrap();
        params.not_before = rcgen::date_time_ymd(2001, 2, 3);
        params.not_after = rcgen::date_time_ymd(2002, 2, 3);
        params.serial_number = Some(vec![0x5e, 1].into());
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "two");
        change(&mut params);
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        Facts::of(signed.der()).unwrap()
    }

    #[test]
    fn a_certificate_is_named_by_subject_serial_issuer_and_dates() {
        assert_eq!(
            facts(|_| {}).info.to_string(),
            "certificate \"CN=two\" (serial 5e:01, issued by \"CN=two\", valid from \
             2001-02-03 00:00:00 UTC to 2002-02-03 00:00:00 UTC)"
        );
    }

    #[test]
    fn only_a_ca_whose_key_usage_allows_it_signs() {
        assert!(!facts(|_| {}).signs);
        let ca = IsCa::Ca(BasicConstraints::Unconstrained);
        assert!(facts(|params| params.is_ca = ca).signs);
        let usages = |usage| {
            facts(|params| {
                params.is_ca = ca;
                params.key_usages = vec![usage];
            })
        };
        assert!(usages(KeyUsagePurpose::KeyCertSign).signs);
        assert!(!usages(KeyUsagePurpose::DigitalSignature).signs);
    }
}
