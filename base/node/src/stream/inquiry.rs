//! Inquiries: one question and one answer on a connection of their own, between nodes that need
//! not know each other.

use bytes::Bytes;
use futures::io::AsyncWriteExt;
use synod_core::{DecodeError, NodeId};
use synod_time::timeout;

use super::dialler::{connect_to_any, resolve};
use super::greet::{receive, send};
use super::hello::{Greeting, Inquiry, Opening};
use super::shared::Shared;
use super::{BoxStream, HandshakeError, Identity, Refusal};
use crate::sync::lock;

/// The longest question or answer, in bytes.
const MAX_TEXT: usize = 65_000;

/// The first protocol version with inquiries.
const SINCE: u16 = 3;

/// Asks the node at `address`, and returns its id and its answer.
pub(crate) async fn ask<M>(
    shared: &Shared<M>,
    peer: NodeId,
    address: &str,
    question: Bytes,
) -> Result<(NodeId, Bytes), HandshakeError> {
    if lock(&shared.table)
        .link(peer)
        .is_some_and(|link| link.protocol < SINCE)
    {
        return Err(HandshakeError::Broken(
            "its version has no inquiries".into(),
        ));
    }
    let question = from_here(shared, question)?;
    let unreachable = |error: std::io::Error| HandshakeError::Connect(error.to_string());
    let addresses = resolve(shared, address).await.map_err(unreachable)?;
    let exchange = async {
        let stream = connect_to_any(shared, peer, &addresses).await;
        let secured = shared
            .security
            .connect(peer, stream.map_err(unreachable)?)
            .await;
        let mut secured = secured.map_err(|e| HandshakeError::Security(e.to_string()))?;
        send(&mut secured.stream, &question).await?;
        let answer = match receive(&mut secured.stream).await? {
            Opening::Inquiry(answer) => answer,
            Opening::Greeting(Greeting::Refuse(why)) => return Err(HandshakeError::Refused(why)),
            Opening::Hello(_) | Opening::Greeting(_) | Opening::Renewal(_) => {
                return Err(HandshakeError::OutOfTurn);
            }
        };
        check(shared, &answer, &*secured.identity).map_err(HandshakeError::Refused)?;
        Ok((answer.from, answer.text))
    };
    let within = shared.config.timing.handshake;
    let done = timeout(&*shared.clock, within, exchange).await;
    done.map_err(|_| HandshakeError::Timeout(within))?
}

/// Checks that the sender is the node that it claims to be, in a cluster with this id. It may have
/// the id of this node: a copy of a node finds its original that way.
pub(crate) fn check<M>(
    shared: &Shared<M>,
    said: &Inquiry,
    identity: &dyn Identity,
) -> Result<(), Refusal> {
    let (ours, theirs) = (shared.config.cluster, said.cluster);
    if ours != theirs {
        Err(Refusal::Cluster { ours, theirs })
    } else if !identity.certifies(said.from) {
        Err(Refusal::Certificate(said.from))
    } else {
        Ok(())
    }
}

/// Answers a checked question. A node without a function for that only closes the connection.
pub(crate) async fn answer<M>(
    shared: &Shared<M>,
    mut stream: BoxStream,
    asked: Inquiry,
) -> Result<(), HandshakeError> {
    let respond = shared.config.on_inquiry.as_ref();
    if let Some(answer) = respond.and_then(|respond| respond(asked.from, asked.text)) {
        send(&mut stream, &from_here(shared, answer)?).await?;
    }
    // The caller may have closed its end already.
    _ = stream.close().await;
    Ok(())
}

fn from_here<M>(shared: &Shared<M>, text: Bytes) -> Result<Inquiry, DecodeError> {
    if text.len() > MAX_TEXT {
        return Err(DecodeError::TooLong {
            what: "inquiry",
            len: text.len() as u64,
            limit: MAX_TEXT as u64,
        });
    }
    let (cluster, from) = (shared.config.cluster, shared.config.node);
    Ok(Inquiry {
        cluster,
        from,
        text,
    })
}
