//! The transport of a server, without the type of its messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::machine::LinkId;
use synod_node::stream::{HandshakeError, Refusal, StreamTransport};

use crate::cause::Cause;
use crate::endpoint::Reachability;

/// The methods of [`StreamTransport`] that concern addresses. They also keep the hints in errors up to date.
#[async_trait::async_trait]
pub(crate) trait Links: Send + Sync {
    fn set(&self, peer: NodeId, address: String) -> Result<(), Refusal>;
    fn remove(&self, peer: NodeId);
    fn close(&self);
    fn linked(&self) -> BTreeMap<NodeId, LinkId>;
    fn unheard(&self, patience: u32) -> Vec<NodeId>;
    async fn inquire(
        &self,
        peer: NodeId,
        address: &str,
        question: Bytes,
    ) -> Result<(NodeId, Bytes), HandshakeError>;
}

/// Closes a transport when it is dropped, even if a write or a client still has a clone of it.
pub(crate) struct CloseOnDrop(pub(crate) Arc<dyn Links>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

#[async_trait::async_trait]
impl<M: Send> Links for (StreamTransport<M>, Arc<Reachability>) {
    fn set(&self, peer: NodeId, address: String) -> Result<(), Refusal> {
        self.1.set_address(peer, address.clone());
        self.1.failed(peer, "no answer yet".into());
        self.0.set_peer(peer, address)
    }

    fn remove(&self, peer: NodeId) {
        self.1.forget(peer);
        self.0.remove_peer(peer);
    }

    fn close(&self) {
        self.0.close();
    }

    fn linked(&self) -> BTreeMap<NodeId, LinkId> {
        self.0.links().into_iter().collect()
    }

    fn unheard(&self, patience: u32) -> Vec<NodeId> {
        self.0.unheard(patience)
    }

    async fn inquire(
        &self,
        peer: NodeId,
        address: &str,
        question: Bytes,
    ) -> Result<(NodeId, Bytes), HandshakeError> {
        let answer = self.0.inquire(peer, address, question).await;
        if let Err(why) = &answer {
            self.1.failed(peer, Cause::Handshake(why.clone()));
        }
        answer
    }
}
