//! The addresses on which a port needs no protection.

use std::net::IpAddr;

/// Returns whether a `HOST:PORT` leads to this machine only. `localhost` is the one host name that
/// is reserved for that (RFC 6761, section 6.3). No name is resolved, because it may lead to another
/// address the next time.
#[must_use]
pub fn is_loopback(address: &str) -> bool {
    let address = address.trim();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::is_loopback;

    #[test]
    fn only_loopback_addresses_and_localhost_count() {
        let local = "127.0.0.1:1 127.9.8.7:0 [::1]:1 [::ffff:127.0.0.1]:1 LocalHost:1";
        let remote = "0.0.0.0:1 [::]:1 128.0.0.1:1 [fe80::1%lo]:1 a:1 localhost.example:1 \
                      127.0.0.1.example:1 :1 /run/a:1";
        for (list, expected) in [(local, true), (remote, false)] {
            for address in list.split(' ') {
                assert_eq!(is_loopback(address), expected, "{address}");
            }
        }
    }
}
