//! The parsers of ids and addresses.

use std::net::{Ipv4Addr, Ipv6Addr};

use synod_core::NodeId;

use super::Addresses;

pub(super) fn node_id(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(id) if id > 0 => Ok(NodeId(id)),
        _ => Err(format!("node id ({text}) must be a number from 1")),
    }
}

/// Checks the form of an address. Names are resolved for each connection, because their addresses
/// may change.
pub(super) fn address(text: &str) -> Result<String, String> {
    // A value from a file of Windows ends with a carriage return.
    let text = text.trim();
    let wrong = |why: &str| Err(format!("address ({text}) must be HOST:PORT{why}"));
    let Some((host, port)) = text.rsplit_once(':') else {
        return wrong("");
    };
    match port.parse::<u16>() {
        Ok(0) => return wrong(", and port 0 is none that others could connect to"),
        Ok(_) => {}
        Err(_) => return wrong(", with a port from 1 to 65535"),
    }
    let in_brackets = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    if let Some(inner) = in_brackets {
        // The operating system checks a scope, as in `fe80::1%2`.
        let (address, _scope) = inner.split_once('%').unwrap_or((inner, ""));
        return match address.parse::<Ipv6Addr>() {
            Ok(_) => Ok(text.into()),
            Err(_) => wrong(", with an IPv6 address between the brackets"),
        };
    }
    if host.contains(|c: char| c.is_whitespace() || c.is_control() || "/=;@[]".contains(c)) {
        return wrong(" and nothing else, with a comma between two nodes");
    }
    if host.contains(':') {
        return wrong(", with an IPv6 address in brackets: [::1]:7001");
    }
    let parts = host.split('.');
    let is_ipv4 = parts.clone().all(|part| part.parse::<u32>().is_ok()) && parts.count() == 4;
    if host.is_empty() || is_ipv4 && host.parse::<Ipv4Addr>().is_err() {
        return wrong(", with a name or an IP address as HOST");
    }
    Ok(text.into())
}

/// Parses `ID=HOST:PORT`.
fn one_address(text: &str) -> Result<(NodeId, String), String> {
    let Some((id, host)) = text.split_once('=') else {
        return Err(format!("--peers ({text}) must be ID=HOST:PORT"));
    };
    Ok((node_id(id.trim())?, address(host.trim())?))
}

/// Parses `1=host:port,2=host:port,...`. Unlike `synod`, it refuses node 0.
pub(super) fn numbered(text: &str) -> Result<Addresses, String> {
    let mut all = Addresses::new();
    // A list may come from a file with a byte-order mark, and may end with a comma.
    let text = text.trim_start_matches('\u{feff}');
    let list = text.trim_end_matches(|c: char| c == ',' || c.is_whitespace());
    for part in list.split(',') {
        let (id, address) = one_address(part.trim())?;
        if let Some((twin, _)) = all.iter().find(|(_, other)| **other == address) {
            return Err(format!(
                "--peers has {address} twice, for node {} and node {}",
                twin.0, id.0
            ));
        }
        if let Some(other) = all.insert(id, address.clone()) {
            return Err(format!(
                "--peers has node {} twice, at {other} and at {address}",
                id.0
            ));
        }
    }
    Ok(all)
}

/// Formats a list as `synod` parses it.
pub(crate) fn address_list(nodes: &Addresses) -> String {
    Vec::from_iter(
        nodes
            .iter()
            .map(|(node, address)| format!("{}={address}", node.0)),
    )
    .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_end_with_a_carriage_return() {
        assert_eq!(address("a:1\r").as_deref(), Ok("a:1"));
    }

    #[test]
    fn a_list_of_nodes_may_have_blanks_and_a_comma_at_its_end() {
        let expected = numbered("1=a:1,2=b:2").unwrap();
        assert_eq!(expected.len(), 2);
        for text in [
            "1=a:1, 2=b:2",
            " 1 = a:1 ,2=b:2 ",
            "1=a:1,2=b:2,",
            "1=a:1,\n2=b:2,\n",
            "\u{feff}1=a:1,\r\n2=b:2\r\n",
        ] {
            assert_eq!(numbered(text).as_ref(), Ok(&expected), "{text:?}");
        }
    }

    #[test]
    fn a_name_need_not_resolve_yet() {
        for host in ["db-1.invalid", "db_1", "10.0.0.1", "[::1]", "[fe80::1%2]"] {
            let text = format!("{host}:7001");
            assert_eq!(address(&text).as_ref(), Ok(&text));
        }
    }
}
