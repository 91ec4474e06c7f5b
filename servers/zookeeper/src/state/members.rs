//! The list of members in `/zookeeper/config`. Only the driver interprets its lines.

use alloc::format;
use alloc::string::String;

use super::{Effect, Observer, State};
use crate::acl::Caller;
use crate::entry::{ConnectionId, Header, NewList, Sender};
use crate::wire::{ErrorCode, Permissions, Response};

const PATH: &str = "/zookeeper/config";

/// The content of `/zookeeper/config`.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct MemberList {
    /// The `server.` lines, without a final newline.
    pub lines: String,
    /// The zxid at which the list took effect, or 0 if the node is empty.
    pub version: i64,
    /// The driver's name of the ensemble that has set the list, or 0. A list that has come with an
    /// import or a backup may name other servers.
    pub ensemble: u64,
}

/// A client's request for other members, which the driver decides.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Reconfig {
    /// The connection that waits for the reply.
    pub connection: ConnectionId,
    /// The `server.` lines to add, with commas between them.
    pub joining: String,
    /// The ids to remove, with commas between them.
    pub leaving: String,
    /// The `server.` lines that replace all present ones, with commas between them.
    pub members: String,
    /// The list that the request changes.
    pub list: MemberList,
    /// Whether the client may write `/zookeeper/config`. ZooKeeper checks that last.
    pub is_permitted: bool,
}

impl State {
    /// Returns the content of `/zookeeper/config`.
    #[must_use]
    pub fn member_list(&self) -> MemberList {
        let data = self.tree.config();
        let text = String::from_utf8_lossy(&data);
        let (lines, version) = text.rsplit_once("version=").unwrap_or((&text, ""));
        MemberList {
            lines: lines.trim_end().into(),
            version: i64::from_str_radix(version.trim(), 16).unwrap_or(0),
            ensemble: self.ensemble,
        }
    }

    /// Checks a request as far as the state can, and returns the list that it changes.
    pub(super) fn check_reconfig(
        &self,
        sender: &Sender,
        version: i64,
    ) -> Result<MemberList, ErrorCode> {
        let list = self.member_list();
        if !sender.allows_reconfig {
            Err(ErrorCode::ReconfigDisabled)
        } else if version != -1 && version != list.version {
            Err(ErrorCode::BadVersion)
        } else {
            Ok(list)
        }
    }

    pub(super) fn may_reconfigure(&self, caller: &Caller) -> bool {
        caller.may(Permissions::WRITE, self.tree.acl(PATH).unwrap_or_default())
    }

    /// Replaces the list in a transaction, unless another list has come first.
    pub(super) fn set_list(&mut self, header: Header, new: &NewList, observe: &mut Observer<'_>) {
        let mut result = Err(ErrorCode::ReconfigInProgress);
        if self.member_list().version == new.expected_version.cast_signed() {
            let zxid = self.next_zxid();
            let text = match new.lines.trim_end() {
                "" => String::new(),
                lines => format!("{lines}\nversion={:x}", zxid.0),
            };
            let unix_ms = header.unix_ms.cast_signed();
            let stat = self
                .tree
                .set_config(text.as_bytes(), zxid, unix_ms, &mut self.changes);
            self.ensemble = new.ensemble;
            self.commit(zxid, observe);
            let data = Some(text.into());
            result = Ok(Response::GetData { data, stat });
        }
        if let Some(connection) = new.connection {
            observe(self, Effect::Listed(header.origin, connection, result));
        }
    }
}
