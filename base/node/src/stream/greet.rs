//! Greetings on a stream.

use bytes::BytesMut;
use futures::io::{AsyncReadExt, AsyncWriteExt};
use synod_core::{Decode, Encode};

use super::hello::{self, Opening};
use super::{BoxStream, HandshakeError};

pub(crate) async fn send(
    stream: &mut BoxStream,
    greeting: &impl Encode,
) -> Result<(), HandshakeError> {
    stream.write_all(&greeting.to_bytes()).await?;
    Ok(stream.flush().await?)
}

/// Reads one greeting, and no byte beyond it.
pub(crate) async fn receive(stream: &mut BoxStream) -> Result<Opening, HandshakeError> {
    let mut header = [0; hello::HEADER];
    // An alert of TLS is shorter than the header, so its start is checked first.
    let (start, rest) = header.split_at_mut(hello::MAGIC.len());
    stream.read_exact(start).await?;
    if hello::is_tls(start) {
        return Err(HandshakeError::Tls);
    }
    stream.read_exact(rest).await?;
    let len = hello::body_len(&header)?;
    let mut whole = BytesMut::zeroed(hello::HEADER + len);
    whole[..hello::HEADER].copy_from_slice(&header);
    stream.read_exact(&mut whole[hello::HEADER..]).await?;
    Ok(Opening::decode(&mut whole.freeze())?)
}
