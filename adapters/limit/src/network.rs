//! The address of a client as a key.

use alloc::format;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::str::FromStr;

use crate::error::InvalidSetting;

/// The prefix with which a translator presents IPv4 clients to an IPv6 server (RFC 6052 §2.1).
const NAT64: u128 = Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0, 0).to_bits();

/// A range of IP addresses, written as `10.0.0.0/8`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network {
    first: IpAddr,
    prefix: u8,
}

impl Network {
    /// Returns the addresses of one client: a single IPv4 address, or the /64 in which an IPv6 host
    /// may choose freely. An IPv4 client of a dual-stack socket, or one in `64:ff9b::/96`, counts
    /// as IPv4.
    #[must_use]
    pub fn of(address: impl Into<IpAddr>) -> Self {
        match address.into() {
            IpAddr::V6(v6) if v6.to_bits() >> 32 == NAT64 >> 32 => {
                Self::single(Ipv4Addr::from(v6.to_bits() as u32).into())
            }
            address => Self::single(address).widen(32, 64),
        }
    }

    /// Returns the enclosing range with the prefix length for its version of IP, unless this range
    /// is wider. A site often has a /48, and so 65,536 keys of [`of`](Self::of):
    ///
    /// ```
    /// let client = synod_limit::Network::of([0x2001, 0xdb8, 1, 2, 0, 0, 0, 9]);
    /// assert_eq!(client.widen(32, 48).to_string(), "2001:db8:1::/48");
    /// ```
    #[must_use]
    pub fn widen(self, ipv4: u8, ipv6: u8) -> Self {
        let prefix = if self.first.is_ipv4() { ipv4 } else { ipv6 };
        Self::masked(self.first, prefix.min(self.prefix))
    }

    /// Returns whether all addresses of `other` are in this range.
    #[must_use]
    pub fn contains(&self, other: &Self) -> bool {
        self.prefix <= other.prefix && Self::masked(other.first, self.prefix) == *self
    }

    fn single(address: IpAddr) -> Self {
        let address = address.to_canonical();
        Self::masked(address, if address.is_ipv4() { 32 } else { 128 })
    }

    fn masked(address: IpAddr, prefix: u8) -> Self {
        let first = match address {
            IpAddr::V4(v4) => {
                Ipv4Addr::from(v4.to_bits() & !u32::MAX.unbounded_shr(prefix.into())).into()
            }
            IpAddr::V6(v6) => {
                Ipv6Addr::from(v6.to_bits() & !u128::MAX.unbounded_shr(prefix.into())).into()
            }
        };
        Self { first, prefix }
    }
}

impl FromStr for Network {
    type Err = InvalidSetting;

    /// Reads a range, or a single address.
    fn from_str(text: &str) -> Result<Self, InvalidSetting> {
        let invalid = |rule: &str| InvalidSetting(format!("the network {text:?} must {rule}"));
        let mut parts = text.trim().splitn(2, '/');
        let single = parts
            .next()
            .and_then(parse_address)
            .map(Self::single)
            .ok_or_else(|| invalid("be an IP address or a range such as 10.0.0.0/8"))?;
        let Some(prefix) = parts.next() else {
            return Ok(single);
        };
        let longest = single.prefix;
        match prefix.parse() {
            Ok(prefix) if prefix <= longest => Ok(Self::masked(single.first, prefix)),
            _ => Err(invalid(&format!(
                "have a prefix length between 0 and {longest}"
            ))),
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.prefix)
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The proxies whose `X-Forwarded-For` is believed. There is no default: with too few, all clients share the quota of a proxy,
/// and with too many, a client chooses its own key.
///
/// ```
/// use synod_limit::Proxies;
///
/// let proxies: Proxies = "10.0.0.0/8, fd00::/8".parse()?; // or "none"
/// // The client has forged the first address, and the proxy has appended the true one.
/// let client = proxies.client([10, 0, 0, 7], ["192.0.2.1, 203.0.113.9"]);
/// assert_eq!(client.to_string(), "203.0.113.9/32");
/// # Ok::<(), synod_limit::InvalidSetting>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proxies(Trust);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Trust {
    Networks(Vec<Network>),
    Hops(u8),
}

impl Proxies {
    /// Believes no header: clients connect directly.
    pub const NONE: Self = Self(Trust::Hops(0));

    /// Believes the last `count` hops, whatever their addresses. Clients must be unable to connect directly.
    #[must_use]
    pub const fn hops(count: u8) -> Self {
        Self(Trust::Hops(count))
    }

    /// Returns the client of a request: the last address that is not a believed proxy. `peer` is
    /// the address of the connection. `forwarded_for` has the values of all `X-Forwarded-For`
    /// fields in their order, or those of all `Forwarded` fields. Pass only the field that your
    /// proxies write, since a client can send the other. If a proxy has written no address, that
    /// proxy is the client.
    pub fn client<'a, V: AsRef<[u8]> + ?Sized + 'a>(
        &self,
        peer: impl Into<IpAddr>,
        forwarded_for: impl IntoIterator<Item = &'a V, IntoIter: DoubleEndedIterator>,
    ) -> Network {
        // Bytes, since the client's part of a value need not be UTF-8.
        let entries = forwarded_for
            .into_iter()
            .rev()
            .flat_map(|value| rsplit_unquoted(value.as_ref(), b','));
        let mut client = peer.into();
        for (hop, entry) in entries.enumerate() {
            let is_believed = match &self.0 {
                Trust::Networks(networks) => networks
                    .iter()
                    .any(|network| network.contains(&Network::single(client))),
                Trust::Hops(count) => hop < usize::from(*count),
            };
            match parse_entry(entry) {
                Some(previous) if is_believed => client = previous,
                _ => break,
            }
        }
        Network::of(client)
    }
}

impl FromStr for Proxies {
    type Err = InvalidSetting;

    /// Reads `none`, or networks that commas, semicolons, spaces or line ends separate.
    fn from_str(list: &str) -> Result<Self, InvalidSetting> {
        let entries = list
            .split(|c: char| c.is_whitespace() || matches!(c, ',' | ';' | '"' | '\'' | '\u{feff}'));
        let entries = Vec::from_iter(entries.filter(|entry| !entry.is_empty()));
        let networks: Vec<Network> = match entries[..] {
            [] => {
                let rule =
                    format!("the proxies ({list:?}) must be a list of networks, or \"none\"");
                return Err(InvalidSetting(rule));
            }
            [word] if word.eq_ignore_ascii_case("none") => return Ok(Self::NONE),
            _ => Result::from_iter(entries.into_iter().map(Network::from_str))?,
        };
        if let Some(all) = networks.iter().find(|network| network.prefix == 0) {
            return Err(InvalidSetting(format!(
                "the proxies must not include {all}, or each client could choose its key: name their networks, or use `Proxies::hops`"
            )));
        }
        Ok(Self(Trust::Networks(networks)))
    }
}

/// Returns the parts that are not empty, from the last. A proxy may quote a client's text, such as
/// its `Host`, and a separator in there must not begin a forged part.
fn rsplit_unquoted(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let parts = text.rsplit(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == separator && !is_quoted
    });
    parts
        .map(<[u8]>::trim_ascii)
        .filter(|part| !part.is_empty())
}

/// Reads an address, or the parameter `for` of an element of `Forwarded` (RFC 7239 §5.2).
fn parse_entry(entry: &[u8]) -> Option<IpAddr> {
    let mut pairs = rsplit_unquoted(entry, b';').filter_map(|pair| pair.split_at_checked(4));
    let pair = pairs.find(|(name, _)| name.eq_ignore_ascii_case(b"for="));
    let node = str::from_utf8(pair.map_or(entry, |(_, node)| node)).ok()?;
    // An escaped quote would have misled the splitting.
    parse_address(node.trim_matches('"')).filter(|_| !entry.contains(&b'\\'))
}

/// Reads an address, also in brackets, with a zone or with a port, as some proxies write it.
fn parse_address(text: &str) -> Option<IpAddr> {
    let parse = |host: &str| {
        host.trim_matches(['[', ']'])
            .split('%')
            .next()?
            .parse()
            .ok()
    };
    let (host, port) = text.rsplit_once(':').unwrap_or_default();
    // An obfuscated port begins with an underscore (RFC 7239 §6).
    let is_port = port.parse::<u16>().is_ok() || port.starts_with('_');
    parse(text).or_else(|| parse(host).filter(|_| is_port))
}
