//! The choice of the address that a node advertises.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Addresses for documentation (RFC 5737, RFC 3849), which only a default route covers.
const ELSEWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Returns the address to advertise. `route` returns the interface that leads to an address.
///
/// A socket on all interfaces takes the first that leads to a seed on another host, to the default
/// route, or to a seed on loopback. Loopback comes last because a seed often resolves its own host
/// name to it, and no other host could answer there.
pub(super) fn advertised(
    wanted: Option<SocketAddr>,
    bound: SocketAddr,
    seeds: &[SocketAddr],
    route: impl Fn(SocketAddr) -> Option<IpAddr>,
) -> Option<SocketAddr> {
    match wanted {
        Some(wanted) if wanted.port() == 0 => Some(SocketAddr::new(wanted.ip(), bound.port())),
        Some(wanted) => Some(wanted),
        None if bound.ip().is_unspecified() => {
            let elsewhere = ELSEWHERE.map(|ip| SocketAddr::new(ip, bound.port()));
            let targets = seeds.iter().chain(&elsewhere).copied();
            let interfaces = targets.filter_map(route).map(|ip| ip.to_canonical());
            let ip = interfaces.min_by_key(IpAddr::is_loopback)?;
            Some(SocketAddr::new(ip, bound.port()))
        }
        None => Some(bound),
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::{String, ToString};
    use alloc::vec::Vec;

    use super::*;

    /// Each route is the beginning of a destination as text, and its interface.
    fn choose(wanted: &str, bound: &str, seeds: &str, routes: &[(&str, &str)]) -> String {
        let seeds = Vec::from_iter(seeds.split_whitespace().map(|it| it.parse().unwrap()));
        let route = |to: SocketAddr| {
            let (_, ip) = routes.iter().find(|it| to.to_string().starts_with(it.0))?;
            ip.parse().ok()
        };
        let address = advertised(wanted.parse().ok(), bound.parse().unwrap(), &seeds, route);
        address.map_or_else(|| "none".into(), |address| address.to_string())
    }

    const LOOPBACK: (&str, &str) = ("127.", "127.0.0.1");
    const LAN: (&str, &str) = ("10.", "10.0.0.5");
    const DEFAULT: (&str, &str) = ("", "172.16.0.5");

    #[test]
    fn a_seed_that_resolves_its_own_name_to_loopback_advertises_the_default_route() {
        let chosen = choose("", "0.0.0.0:7", "127.0.1.1:7", &[LOOPBACK, DEFAULT]);
        assert_eq!(chosen, "172.16.0.5:7");
    }

    #[test]
    fn a_seed_on_another_host_comes_first_and_loopback_last() {
        let with = |routes| choose("", "0.0.0.0:7", "127.0.1.1:7 10.0.0.1:7", routes);
        assert_eq!(with(&[LOOPBACK, LAN, DEFAULT]), "10.0.0.5:7");
        assert_eq!(with(&[LOOPBACK]), "127.0.0.1:7");
        assert_eq!(with(&[]), "none");
    }

    #[test]
    fn a_socket_for_both_families_takes_either_default_route() {
        let mapped = ("127.", "::ffff:127.0.0.1");
        let with = |default| choose("", "[::]:7", "127.0.1.1:7", &[mapped, default]);
        assert_eq!(with(("192.", "::ffff:10.0.0.5")), "10.0.0.5:7");
        assert_eq!(with(("[", "fd00::5")), "[fd00::5]:7");
    }

    #[test]
    fn a_setting_comes_before_any_route() {
        let with = |wanted, bound| choose(wanted, bound, "10.0.0.1:7", &[DEFAULT]);
        assert_eq!(with("", "10.0.0.9:7"), "10.0.0.9:7");
        assert_eq!(with("10.0.0.8:0", "0.0.0.0:7"), "10.0.0.8:7");
        assert_eq!(with("10.0.0.8:1", "10.0.0.9:7"), "10.0.0.8:1");
    }
}
