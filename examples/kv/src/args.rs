//! The parser of the command line.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use encoding_rs::Encoding;
use lexopt::prelude::*;
use synod_core::{NodeId, ReadLevel};

use crate::protocol::ProtocolName;
use crate::security::TlsArgs;

/// The addresses of nodes.
pub type Addresses = BTreeMap<NodeId, String>;

/// The command to run.
#[derive(Debug)]
pub(crate) enum Action {
    Help(&'static str),
    Version,
    Demo(DemoArgs),
    Serve(ServeArgs),
    Put(Addresses, Bytes, Bytes),
    Get(Addresses, Bytes, ReadLevel),
    Status(Addresses),
    Members(Addresses, MembersAction, Duration),
    Transfer(Addresses, NodeId, Duration),
}

/// The settings of the demonstration.
#[derive(Debug)]
pub(crate) struct DemoArgs {
    pub(crate) protocol: ProtocolName,
    pub(crate) nodes: u64,
    pub(crate) seconds: u64,
    pub(crate) clients: u64,
    pub(crate) keep: bool,
    pub(crate) wipe_follower: bool,
    pub(crate) report: Option<PathBuf>,
    pub(crate) input: Option<PathBuf>,
    /// The encoding of the input, if it is given.
    pub(crate) encoding: Option<&'static Encoding>,
}

/// The settings of a node.
#[derive(Debug)]
pub(crate) struct ServeArgs {
    pub(crate) protocol: ProtocolName,
    pub(crate) id: NodeId,
    pub(crate) peers: Addresses,
    pub(crate) data: PathBuf,
    pub(crate) client_addr: String,
    pub(crate) cluster_id: u64,
    pub(crate) join: bool,
    pub(crate) exit_with_stdin: bool,
    pub(crate) tls: TlsArgs,
    pub(crate) max_connection_age: Option<Duration>,
}

/// An action on the membership.
#[derive(Debug)]
pub(crate) enum MembersAction {
    List,
    AddLearner(NodeId, String),
    RemoveLearner(NodeId),
    /// The old voter, the new one, and its address.
    Replace(NodeId, NodeId, String),
    Promote(NodeId),
    Demote(NodeId),
}

/// Parses the command line.
///
/// # Errors
///
/// A message about the first invalid argument.
pub(crate) fn parse(args: impl IntoIterator<Item = std::ffi::OsString>) -> Result<Action, String> {
    let mut parser = lexopt::Parser::from_args(args);
    let first = parser.next().map_err(|error| error.to_string())?;
    let command = match first {
        None | Some(Short('h') | Long("help")) => return Ok(Action::Help(crate::help::MAIN)),
        Some(Short('V') | Long("version")) => return Ok(Action::Version),
        Some(Value(command)) => command.string().map_err(|error| error.to_string())?,
        Some(other) => return Err(unexpected(other)),
    };
    match command.as_str() {
        "demo" => demo(parser),
        "serve" => serve(parser),
        "put" => put(parser),
        "get" => get(parser),
        "status" => status(parser),
        "members" => members(parser),
        "transfer" => transfer(parser),
        "help" => Ok(Action::Help(crate::help::MAIN)),
        other => Err(format!(
            "there is no command `{other}`; there are: demo, serve, put, get, status, members, transfer"
        )),
    }
}

fn unexpected(arg: lexopt::Arg<'_>) -> String {
    arg.unexpected().to_string()
}

/// Returns the value of an option as text.
fn text(parser: &mut lexopt::Parser) -> Result<String, String> {
    let value = parser.value().map_err(|error| error.to_string())?;
    value.string().map_err(|error| error.to_string())
}

/// Returns the value of an option as a number in the given range.
fn number(parser: &mut lexopt::Parser, name: &str, from: u64, to: u64) -> Result<u64, String> {
    let value = text(parser)?;
    match value.parse() {
        Ok(number) if (from..=to).contains(&number) => Ok(number),
        _ => Err(format!(
            "{name} ({value}) must be a number from {from} to {to}"
        )),
    }
}

fn next<'a>(parser: &'a mut lexopt::Parser) -> Result<Option<lexopt::Arg<'a>>, String> {
    parser.next().map_err(|error| error.to_string())
}

fn demo(mut parser: lexopt::Parser) -> Result<Action, String> {
    let mut args = DemoArgs {
        protocol: ProtocolName::default(),
        nodes: 0,
        seconds: 12,
        clients: 16,
        keep: false,
        wipe_follower: false,
        report: None,
        input: None,
        encoding: None,
    };
    let mut nodes = None;
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(Action::Help(crate::help::DEMO)),
            Long("protocol") => args.protocol = text(&mut parser)?.parse()?,
            Long("nodes") => nodes = Some(number(&mut parser, "--nodes", 3, 9)?),
            Long("seconds") => args.seconds = number(&mut parser, "--seconds", 3, 30)?,
            Long("clients") => args.clients = number(&mut parser, "--clients", 1, 256)?,
            Long("keep") => args.keep = true,
            Long("wipe-follower") => args.wipe_follower = true,
            Long("report") => args.report = Some(text(&mut parser)?.into()),
            Long("input") => args.input = Some(text(&mut parser)?.into()),
            Long("encoding") => args.encoding = Some(encoding(&text(&mut parser)?)?),
            other => return Err(unexpected(other)),
        }
    }
    args.nodes = nodes.unwrap_or_else(|| args.protocol.nodes());
    Ok(Action::Demo(args))
}

fn serve(mut parser: lexopt::Parser) -> Result<Action, String> {
    let (mut id, mut data, mut client_addr) = (None, None, None);
    let mut peers = Addresses::new();
    let mut args = ServeArgs {
        protocol: ProtocolName::default(),
        id: NodeId(0),
        peers: Addresses::new(),
        data: PathBuf::new(),
        client_addr: String::new(),
        cluster_id: 1,
        join: false,
        exit_with_stdin: false,
        tls: TlsArgs::default(),
        max_connection_age: None,
    };
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(Action::Help(crate::help::SERVE)),
            Long("protocol") => args.protocol = text(&mut parser)?.parse()?,
            Long("id") => id = Some(node_id(&text(&mut parser)?)?),
            Long("peers") => add_addresses(&mut peers, "--peers", &text(&mut parser)?)?,
            Long("data") => data = Some(PathBuf::from(text(&mut parser)?)),
            Long("client-addr") => client_addr = Some(address(&text(&mut parser)?)?),
            Long("cluster-id") => {
                args.cluster_id = number(&mut parser, "--cluster-id", 0, u64::MAX)?;
            }
            Long("join") => args.join = true,
            Long("exit-with-stdin") => args.exit_with_stdin = true,
            Long("max-connection-age") => {
                let seconds = number(&mut parser, "--max-connection-age", 1, u32::MAX.into())?;
                args.max_connection_age = Some(Duration::from_secs(seconds));
            }
            Long(name) if name.starts_with("tls-") => {
                let name = name["tls-".len()..].to_owned();
                args.tls.set(&name, text(&mut parser)?)?;
            }
            other => return Err(unexpected(other)),
        }
    }
    args.id = id.ok_or_else(|| missing("serve", "--id N"))?;
    args.data = data.ok_or_else(|| missing("serve", "--data DIR"))?;
    args.client_addr = client_addr.ok_or_else(|| missing("serve", "--client-addr HOST:PORT"))?;
    if peers.is_empty() {
        return Err(missing("serve", "--peers ID=HOST:PORT,..."));
    }
    if !peers.contains_key(&args.id) {
        let known: Vec<String> = peers.keys().map(|id| id.0.to_string()).collect();
        return Err(format!(
            "--id ({}) must be one of --peers ({}): that entry says where this node listens",
            args.id.0,
            known.join(", ")
        ));
    }
    if peers.values().any(|peer| *peer == args.client_addr) {
        return Err(format!(
            "--client-addr ({}) must differ from every address of --peers",
            args.client_addr
        ));
    }
    args.peers = peers;
    Ok(Action::Serve(args))
}

fn missing(command: &str, what: &str) -> String {
    format!("{command} needs {what}; see `synod-kv {command} --help`")
}

/// The environment variable with the addresses of the cluster, for commands without `--cluster`.
const CLUSTER: &str = "SYNOD_KV_CLUSTER";

/// The options of a client, and the other arguments.
struct ClientArgs {
    cluster: Addresses,
    words: Vec<Bytes>,
    level: ReadLevel,
    timeout: Option<Duration>,
}

/// Parses the arguments of a client command; `None` for `--help`.
fn client(mut parser: lexopt::Parser, command: &str) -> Result<Option<ClientArgs>, String> {
    let mut args = ClientArgs {
        cluster: Addresses::new(),
        words: Vec::new(),
        level: ReadLevel::Linearizable,
        timeout: None,
    };
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(None),
            Long("cluster") => {
                add_addresses(&mut args.cluster, "--cluster", &text(&mut parser)?)?;
            }
            Long("stale") if command == "get" => args.level = ReadLevel::Stale,
            Long("timeout") if matches!(command, "members" | "transfer") => {
                let seconds = number(&mut parser, "--timeout", 1, 86_400)?;
                args.timeout = Some(Duration::from_secs(seconds));
            }
            Value(word) => {
                use std::os::unix::ffi::OsStringExt as _;
                args.words.push(word.into_vec().into());
            }
            other => return Err(unexpected(other)),
        }
    }
    if args.cluster.is_empty()
        && let Some(cluster) = std::env::var_os(CLUSTER)
    {
        add_addresses(&mut args.cluster, CLUSTER, &cluster.to_string_lossy())?;
    }
    if args.cluster.is_empty() {
        return Err(missing(command, "--cluster ID=HOST:PORT,..."));
    }
    Ok(Some(args))
}

fn put(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "put")? else {
        return Ok(Action::Help(crate::help::CLIENT));
    };
    match <[Bytes; 2]>::try_from(args.words) {
        Ok([key, value]) => Ok(Action::Put(args.cluster, key, value)),
        Err(words) => Err(format!(
            "put needs KEY and VALUE, not {} words",
            words.len()
        )),
    }
}

fn get(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "get")? else {
        return Ok(Action::Help(crate::help::CLIENT));
    };
    match <[Bytes; 1]>::try_from(args.words) {
        Ok([key]) => Ok(Action::Get(args.cluster, key, args.level)),
        Err(words) => Err(format!("get needs KEY, not {} words", words.len())),
    }
}

fn status(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "status")? else {
        return Ok(Action::Help(crate::help::CLIENT));
    };
    if let Some(word) = args.words.first() {
        return Err(format!("status takes no {}", word.escape_ascii()));
    }
    Ok(Action::Status(args.cluster))
}

fn members(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "members")? else {
        return Ok(Action::Help(crate::help::MEMBERS));
    };
    let words: Vec<String> = args
        .words
        .iter()
        .map(|w| w.escape_ascii().to_string())
        .collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let action = match words[..] {
        [] | ["list"] => MembersAction::List,
        ["add-learner", node] => {
            let (node, address) = one_address("add-learner", node)?;
            MembersAction::AddLearner(node, address)
        }
        ["remove-learner", node] => MembersAction::RemoveLearner(node_id(node)?),
        ["replace", old, new] => {
            let (old, (new, address)) = (node_id(old)?, one_address("the new node", new)?);
            if old == new {
                return Err(format!("the new node needs another id than {}", old.0));
            }
            MembersAction::Replace(old, new, address)
        }
        ["promote", node] => MembersAction::Promote(node_id(node)?),
        ["demote", node] => MembersAction::Demote(node_id(node)?),
        _ => {
            return Err(format!(
                "members takes: list, add-learner ID=HOST:PORT, remove-learner ID, \
                 replace OLD NEW=HOST:PORT, promote ID or demote ID; not `{}`",
                words.join(" ")
            ));
        }
    };
    let within = args.timeout.unwrap_or(Duration::from_secs(60));
    Ok(Action::Members(args.cluster, action, within))
}

fn transfer(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "transfer")? else {
        return Ok(Action::Help(crate::help::MEMBERS));
    };
    let [to] = &args.words[..] else {
        return Err(missing("transfer", "the ID of one voter"));
    };
    let to = node_id(&to.escape_ascii().to_string())?;
    let within = args.timeout.unwrap_or(Duration::from_secs(5));
    Ok(Action::Transfer(args.cluster, to, within))
}

fn encoding(text: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(text.as_bytes()).ok_or_else(|| {
        format!("--encoding ({text}) must be a name like windows-1252, iso-8859-2, utf-16le, shift_jis or utf-8")
    })
}

fn node_id(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(id) if id > 0 => Ok(NodeId(id)),
        _ => Err(format!("node id ({text}) must be a number from 1")),
    }
}

/// Checks the form of an address. Names are resolved for each connection, because their addresses
/// may change.
fn address(text: &str) -> Result<String, String> {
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
pub(crate) fn one_address(option: &str, text: &str) -> Result<(NodeId, String), String> {
    let Some((id, host)) = text.split_once('=') else {
        return Err(format!("{option} ({text}) must be ID=HOST:PORT"));
    };
    Ok((node_id(id.trim())?, address(host.trim())?))
}

/// Parses `1=host:port,2=host:port,...` into an empty list. A second list is an error, because it
/// could replace or extend the first one.
fn add_addresses(all: &mut Addresses, option: &str, text: &str) -> Result<(), String> {
    if !all.is_empty() {
        return Err(format!(
            "{option} is given twice; write all nodes in one list: {option} 1=HOST:PORT,2=HOST:PORT"
        ));
    }
    // Lists may end with a comma.
    let list = text.trim_end_matches(|c: char| c == ',' || c.is_whitespace());
    for part in list.split(',') {
        let (id, address) = one_address(option, part.trim())?;
        if let Some((twin, _)) = all.iter().find(|(_, other)| **other == address) {
            return Err(format!(
                "{option} has {address} twice, for node {} and node {}",
                twin.0, id.0
            ));
        }
        if let Some(other) = all.insert(id, address.clone()) {
            return Err(format!(
                "{option} has node {} twice, at {other} and at {address}",
                id.0
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(text: &str) -> Result<Addresses, String> {
        let mut all = Addresses::new();
        add_addresses(&mut all, "--peers", text).map(|()| all)
    }

    #[test]
    fn a_list_of_nodes_may_have_blanks_and_a_comma_at_its_end() {
        let expected = addresses("1=a:1,2=b:2").unwrap();
        assert_eq!(expected.len(), 2);
        for text in [
            "1=a:1, 2=b:2",
            " 1 = a:1 ,2=b:2 ",
            "1=a:1,2=b:2,",
            "1=a:1,\n2=b:2,\n",
        ] {
            assert_eq!(addresses(text).as_ref(), Ok(&expected), "{text:?}");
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
