//! Elliptic keys as `keytool` writes them: without the public point, which `ring` requires.

use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::{Sequence, ToDer as _};
use x509_parser::der_parser::parse_der;
use x509_parser::parse_x509_certificate;

/// Returns the key with the point of `certificate` (RFC 5915 §3), if it is an elliptic key in
/// PKCS8. `ring` checks that the two belong together.
pub(super) fn with_point(key: &[u8], certificate: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let scalar = field(field(key, 2)?, 1)?;
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let point = &*certificate.public_key().subject_public_key.data;
    // The lengths of P-256 and P-384 fit into one byte.
    let short = |length| i8::try_from(length).ok().map(i8::cast_unsigned);
    let version_and_scalar = [2, 1, 1, 4, short(scalar.len())?];
    let public_key = [0xa1, short(point.len() + 3)?, 3, short(point.len() + 1)?, 0];
    let content = [&version_and_scalar, scalar, &public_key, point].concat();
    let der = Sequence::new(content.into()).to_der_vec().ok()?;
    Some(PrivateKeyDer::Sec1(der.into()))
}

/// Returns the bytes of a field of a sequence.
fn field(sequence: &[u8], index: usize) -> Option<&[u8]> {
    let (_, sequence) = parse_der(sequence).ok()?;
    sequence.as_sequence().ok()?.get(index)?.as_slice().ok()
}
