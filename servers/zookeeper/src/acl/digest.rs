//! The scheme `digest`, whose identities are `user:base64(sha1(user:password))`.

use alloc::string::String;

use sha1_smol::Sha1;

/// Returns the identity that the credentials `user:password` prove.
pub(super) fn login(credentials: &[u8]) -> String {
    // ZooKeeper hashes the decoded text, so invalid UTF-8 has the hash of its replacement.
    let credentials = String::from_utf8_lossy(credentials);
    let hash = Sha1::from(credentials.as_bytes()).digest().bytes();
    alloc::format!("{}:{}", user(&credentials), base64(&hash))
}

/// Returns the text before the first colon.
pub(super) fn user(id: &str) -> &str {
    id.split_once(':').map_or(id, |(user, _)| user)
}

/// Returns whether `id` has two parts. As in ZooKeeper, empty parts at the end do not count.
pub(super) fn is_valid(id: &str) -> bool {
    id.trim_end_matches(':').split(':').count() == 2
}

/// Encodes by RFC 4648 §4.
fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for group in bytes.chunks(3) {
        let mut word = [0; 4];
        word[1..=group.len()].copy_from_slice(group);
        let bits = u32::from_be_bytes(word) as usize;
        let digits = [18, 12, 6, 0].map(|shift| char::from(DIGITS[(bits >> shift) & 63]));
        text.extend(&digits[..=group.len()]);
        text.push_str(&"=="[..3 - group.len()]);
    }
    text
}
