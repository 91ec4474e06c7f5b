//! The causes whose advice depends on the program. Each is a value until a
//! [`Wording`] makes its text, with the names of the nodes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_core::NodeId;
use synod_core::io::StorageError;
use synod_core::machine::labels::Labels;
use synod_core::replicated_log::FailStop;
use synod_node::NodeError;
use synod_node::stream::{HandshakeError, Refusal};
use synod_node::wal::damage_of;

use crate::failure::{loss_in, name_nodes};

/// A condition that an operator may have to act on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// This node founds a cluster without data.
    Founds,
    /// This node founds a cluster, and its database has content.
    Imports,
    /// This empty node is told to join, and has met no cluster.
    ToldToJoin,
    /// This empty node is told to join, and can have no peer.
    NoData,
    /// The cluster has no member with the name of this empty node.
    NotAdded(String),
    /// A member has the name of this empty node.
    NameTaken,
    /// A member runs, and so does another process with its name.
    SameName {
        /// The name.
        name: String,
        /// The address of the member.
        member: String,
        /// The address of the other process.
        other: String,
    },
    /// This empty node waits as it does at each first start, for this reason.
    Awaits(String),
    /// This node is not a member.
    Outside,
    /// This node has no address of a member.
    MissingAddress(NodeId),
    /// A learner has the name of a voter that is down.
    Succeeds {
        /// The learner.
        new: NodeId,
        /// The voter.
        former: NodeId,
        /// Whether the leader exchanges the two by itself.
        is_automatic: bool,
    },
    /// A node runs on a volume whose successor is down.
    OldVolume {
        /// The node on that volume.
        old: NodeId,
        /// Its successor.
        voter: NodeId,
    },
    /// A port would open without TLS, and the cluster is not on loopback.
    OpenPort {
        /// Whether it is the port for peers, and not that for clients.
        is_for_peers: bool,
        /// The address of the port.
        address: String,
        /// A listening or listed address that is not on loopback.
        remote: String,
    },
    /// The directory belongs to this other node or cluster.
    ForeignDirectory(String),
    /// The storage is damaged or lost, with this evidence.
    LostStorage(String),
    /// A peer closes the connection instead of answering an inquiry.
    Closed,
    /// Another node than the expected one answers at an address.
    OtherNode(NodeId),
    /// A handshake has failed.
    Handshake(HandshakeError),
    /// This node or its peer has refused a link.
    Refused(Refusal),
    /// A condition that names no node, and has the same advice in all programs.
    Other(String),
}

/// The advice of a program for a cause, or `None` for that of `synod`.
pub type Advise = fn(&Cause) -> Option<&'static str>;

/// The names and the advice with which one server makes its texts. Clones share the names.
#[derive(Clone, Default, Debug)]
pub struct Wording {
    /// The name of this node.
    pub(crate) name: Option<String>,
    pub(crate) advise: Option<Advise>,
    /// Whether this node opens no TCP port for clients, so that `synod-ctl` cannot reach it.
    pub(crate) lacks_port: bool,
    labels: Arc<Mutex<Labels>>,
}

impl Wording {
    /// Returns the wording of the node with this name. The directory of a stopped node may have none.
    pub(crate) fn new(name: Option<String>) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Returns the names. Take no other mutex while you hold them.
    pub fn labels(&self) -> MutexGuard<'_, Labels> {
        self.labels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the text of a cause, with its advice.
    pub(crate) fn text(&self, cause: &Cause) -> String {
        let (fact, gap, own) = self.parts(cause);
        let text = match self.advice(cause).unwrap_or(&own) {
            "" => fact,
            advice => format!("{fact}{gap}{advice}"),
        };
        // A program with advice of its own is run by operators, who cannot call the library.
        if self.lacks_port && self.advise.is_none() && text.contains("`synod-ctl members") {
            return text + "; if no member has a port for clients, use `Server::admin` on one";
        }
        text
    }

    /// Returns the same, followed by the failure at each address.
    pub(crate) fn text_with(&self, cause: &Cause, failures: &[(String, Cause)]) -> String {
        let failures = failures.iter().map(|(address, why)| match why {
            Cause::Closed => format!("; {address} {}", self.text(why)),
            _ => format!("; {address}: {}", self.text(why)),
        });
        self.text(cause) + &String::from_iter(failures)
    }

    /// Returns the advice of the program.
    pub(crate) fn advice(&self, cause: &Cause) -> Option<&'static str> {
        self.advise?(cause)
    }

    /// Returns an error with the remedy for this node, if its storage is damaged.
    #[must_use]
    pub fn storage_error(&self, error: &StorageError) -> StorageError {
        if let Some(mut damage) = damage_of(error)
            && let StorageError::Corrupt { what, .. } = &mut damage
            && let Some(advised) = self.lost(what)
        {
            *what = advised;
            return damage;
        }
        error.clone()
    }

    /// Returns the error that has ended the node, with names and with the remedy for this node.
    pub(crate) fn node_error(&self, error: NodeError) -> NodeError {
        match error {
            NodeError::Storage(error) => self.storage_error(&error).into(),
            NodeError::FailStop(FailStop { rule, evidence }) => {
                let named = name_nodes(&evidence, &self.labels());
                let lost = loss_in(&named).and_then(|loss| self.lost(loss));
                let evidence = lost.unwrap_or(named);
                NodeError::FailStop(FailStop { rule, evidence })
            }
            other => other,
        }
    }

    /// Returns `None` for a directory without a name, to which the remedy of `synod-node` applies.
    fn lost(&self, evidence: &str) -> Option<String> {
        let cause = Cause::LostStorage(evidence.into());
        (self.name.is_some() || self.advice(&cause).is_some()).then(|| self.text(&cause))
    }

    /// Returns the fact, the words before an advice, and the advice of `synod`.
    fn parts(&self, cause: &Cause) -> (String, &'static str, String) {
        let labels = self.labels();
        let replace = |node| {
            let name = labels.name(node).unwrap_or("NAME");
            format!("`synod-ctl members replace {name}`")
        };
        let (fact, gap, advice): (&str, _, &str) = match cause {
            Cause::Founds => (
                "founds a new, empty cluster, because all listed nodes were empty",
                "; ",
                "",
            ),
            Cause::Imports => (
                "founds a new cluster, which begins with the database of a founder",
                "; ",
                "",
            ),
            Cause::ToldToJoin => (
                "is empty, and founds no cluster because it is told to join",
                ": ",
                "check that its volume is mounted. If all volumes are lost, restore a backup",
            ),
            Cause::NoData => (
                "it has no data: check the path and the mount",
                "; ",
                "remove join(true) for the first start of a standalone node",
            ),
            Cause::OpenPort {
                is_for_peers,
                address,
                remote,
            } => (
                &format!(
                    "the port for {} at {address:?} has no TLS, so any program that reaches it \
                     could read and change all data. That is the default only on loopback, and \
                     {remote:?} is not a loopback address",
                    if *is_for_peers { "peers" } else { "clients" }
                ),
                "; ",
                "make certificates with `synod-ctl certificates` and set tls(), or set \
                 trusted_network(true) if only trusted programs can reach the port",
            ),
            Cause::NotAdded(name) => (
                "is empty, and its peers have a cluster",
                ": ",
                &format!("it waits for `synod-ctl members add {name}`"),
            ),
            Cause::NameTaken => (
                "is empty, and a member has its name",
                ": ",
                "it waits for the leader to add it as a learner. If that member still runs, \
                 correct the name of this node. If a majority of the volumes is lost, there is no \
                 leader; see `synod-ctl members recover --help`",
            ),
            Cause::SameName {
                name,
                member,
                other,
            } => (
                &format!(
                    "two processes have the name {name}: the member at {member}, and another one \
                     at {other}"
                ),
                "; ",
                "correct the name of the latter",
            ),
            Cause::Outside => (
                "is not a member, and answers no queries: it was removed, or is not added yet",
                ". ",
                "Add it, or stop it. If the members have lost their majority, see `synod-ctl \
                 members recover --help`",
            ),
            Cause::MissingAddress(node) => (
                &format!("has no address of node {}", labels.word(*node)),
                ": ",
                "if that is still a member, add it to the peers, or remove it with `synod-ctl members`",
            ),
            Cause::Succeeds {
                new,
                former,
                is_automatic,
            } => (
                &format!(
                    "{} has lost its volume and is a learner: it replaces node {}, its former self,",
                    labels.long(*new),
                    former.0
                ),
                " ",
                match is_automatic {
                    true => "when it has caught up",
                    false => &format!("at {}", replace(*new)),
                },
            ),
            Cause::OldVolume { old, voter } => (
                &format!(
                    "{} runs on a volume that was replaced: start it on that of node {}",
                    labels.long(*old),
                    voter.0
                ),
                ". ",
                &format!("If that is lost, run {}", replace(*old)),
            ),
            Cause::ForeignDirectory(owner) => (
                &format!("it belongs to {owner}"),
                "; ",
                "correct the path or the name",
            ),
            Cause::LostStorage(evidence) => (
                evidence,
                "; ",
                &format!(
                    "start this node on an empty directory, not on an older copy, and run \
                     `synod-ctl members replace {}`; if the other voters are no quorum, see \
                     `synod-ctl members recover --help` instead",
                    self.name.as_deref().unwrap_or_default()
                ),
            ),
            Cause::Closed => (
                "closes the connection",
                ": ",
                "is it a port for peers, of this version?",
            ),
            Cause::OtherNode(node) => (&format!("it is node {}", labels.word(*node)), "; ", ""),
            Cause::Handshake(why) => (&why.with_labels(&labels), "; ", ""),
            Cause::Refused(why) => (&why.with_labels(&labels), "; ", ""),
            Cause::Awaits(text) | Cause::Other(text) => (text, "; ", ""),
        };
        (fact.into(), gap, advice.into())
    }
}

impl From<&str> for Cause {
    fn from(text: &str) -> Self {
        Self::Other(text.into())
    }
}
