//! The options that say which node a directory belongs to.

use std::fmt;

use synod::{Server, ServerBuilder};
use synod_core::{ClusterId, NodeId};

use super::addresses::{address_list, numbered};
use super::{Addresses, missing};

/// A node and its peers.
#[derive(Debug)]
pub(crate) enum Node {
    Numbered(NodeId, Addresses),
    /// A name, and a list that `synod` parses.
    Named(String, String),
}

/// The options for a [`Node`].
#[derive(Default)]
pub(super) struct NodeArgs {
    pub(super) id: Option<NodeId>,
    pub(super) name: Option<String>,
    peers: Option<String>,
}

impl NodeArgs {
    /// Sets the list. A second one is an error, because it could replace or extend the first one.
    pub(super) fn set_peers(&mut self, list: String) -> Result<(), String> {
        match self.peers.replace(list) {
            Some(_) => Err("--peers is given twice; write all nodes in one list".into()),
            None => Ok(()),
        }
    }

    pub(super) fn finish(self, command: &str, name_option: &str) -> Result<Node, String> {
        let needs = |what: &str| Err(missing(command, what));
        match (self.id, self.name, self.peers) {
            (Some(id), None, Some(peers)) => Ok(Node::Numbered(id, numbered(&peers)?)),
            (None, Some(name), Some(peers)) => Ok(Node::Named(name, peers)),
            (Some(_), None, None) => needs("--peers ID=HOST:PORT,..."),
            (None, Some(_), None) => needs("--peers NAME=HOST:PORT,..."),
            (None, None, _) => needs(&format!("--id N or {name_option} NAME")),
            (Some(_), Some(_), _) => Err(format!("give only one of --id and {name_option}")),
        }
    }
}

impl Node {
    pub(crate) fn builder(&self, cluster: ClusterId) -> ServerBuilder {
        match self {
            #[allow(deprecated, reason = "numbered nodes keep working")]
            Self::Numbered(id, peers) => Server::builder(cluster, id.0).peers(address_list(peers)),
            Self::Named(name, peers) => Server::named(cluster, name).peers(peers),
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Numbered(id, _) => id.0.fmt(f),
            Self::Named(name, _) => name.escape_debug().fmt(f),
        }
    }
}
