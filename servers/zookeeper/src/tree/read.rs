//! Reads. ZooKeeper does not validate their paths, so an invalid path gets `NoNode`.

use alloc::string::String;
use alloc::vec::Vec;

use super::node::Node;
use super::nodes::Nodes;
use crate::acl::Caller;
use crate::wire::{ErrorCode, Permissions, Read, Response};

/// The size of the answers from which a multiRead refuses its remaining parts. Without a limit, a
/// request of 1 MiB could ask 70,000 times for the same large node.
const MAX_MULTI_READ_BYTES: usize = 16 << 20;

pub(super) fn read(nodes: &Nodes, read: &Read, caller: &Caller) -> Result<Response, ErrorCode> {
    let readable = |path| permitted(nodes, path, caller, Permissions::READ);
    Ok(match read {
        Read::Exists { path, .. } if path.contains('\0') => return Err(ErrorCode::BadArguments),
        Read::Exists { path, .. } => Response::Exists(readable(path)?.stat()),
        Read::GetData { path, .. } => {
            let node = readable(path)?;
            Response::GetData {
                data: node.record.data(),
                stat: node.stat(),
            }
        }
        Read::GetAcl { path } => {
            let node = permitted(nodes, path, caller, Permissions::READ | Permissions::ADMIN)?;
            Response::GetAcl {
                acl: caller.view(node.acl()),
                stat: node.stat(),
            }
        }
        Read::GetChildren { path, .. } => Response::GetChildren(child_names(readable(path)?)),
        Read::GetChildren2 { path, .. } => {
            let node = readable(path)?;
            Response::GetChildren2 {
                children: child_names(node),
                stat: node.stat(),
            }
        }
        Read::GetAllChildrenNumber { path } => {
            let count = readable(path)?.directory.descendants;
            Response::GetAllChildrenNumber(count.try_into().unwrap_or(i32::MAX))
        }
    })
}

pub(super) fn multi_read(nodes: &Nodes, reads: &[Read], caller: &Caller) -> Response {
    let mut total_bytes = 0;
    let parts = reads.iter().map(|part| {
        if total_bytes >= MAX_MULTI_READ_BYTES {
            return Err(ErrorCode::MarshallingError);
        }
        let response = read(nodes, part, caller)?;
        total_bytes += size_bytes(&response);
        Ok(response)
    });
    Response::Multi(parts.collect())
}

/// Returns the node at `path` if the caller has one of `permissions` on it.
pub(super) fn permitted<'a>(
    nodes: &'a Nodes,
    path: &str,
    caller: &Caller,
    permissions: Permissions,
) -> Result<&'a Node, ErrorCode> {
    let node = nodes.find(path)?;
    if !caller.may(permissions, node.acl()) {
        return Err(ErrorCode::NoAuth);
    }
    Ok(node)
}

fn child_names(node: &Node) -> Vec<String> {
    let children = &node.directory.children;
    let mut names = Vec::with_capacity(children.len());
    names.extend(children.iter_from(&[]).map(|child| child.name().into()));
    names
}

/// Returns the memory that the variable part of an answer in a multiRead takes.
fn size_bytes(response: &Response) -> usize {
    match response {
        Response::GetData { data, .. } => data.as_deref().map_or(0, <[u8]>::len),
        Response::GetChildren(names) => {
            let sizes = names.iter().map(|name| size_of::<String>() + name.len());
            sizes.sum()
        }
        _ => 0,
    }
}
