//! The exchange with which a connection to a shared port begins.
//!
//! The caller sends the name of a group, and the port answers with the description of its host.
//! Each message is [`MAGIC`], a tag and a text, padded with zeros to [`MESSAGE_BYTES`]. With that
//! length, a server on a port of its own has a whole header to refuse, and does not wait for more.

use std::io::{self, ErrorKind};

use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use synod_node::stream::ByteStream;

use crate::failure::printable;
use crate::tagged_fields::Version;
use crate::wire::{Message as _, Response};

/// The start of each message. The last byte is the version.
const MAGIC: [u8; 4] = *b"SYG\x01";

const MESSAGE_BYTES: usize = 256;

/// The tag of the caller's message.
const NAME: u8 = 0;

/// The start of a TLS handshake.
const CLIENT_HELLO: [u8; 2] = [0x16, 0x03];

/// The fatal TLS alert `unrecognized_name` (RFC 8446 §6.2).
const UNRECOGNIZED_NAME: [u8; 7] = [0x15, 0x03, 0x03, 0, 2, 2, 112];

/// The answer of a port, with its tag.
#[derive(Clone, Copy)]
pub(super) enum Answer {
    Accepted = 1,
    Absent = 2,
    Full = 3,
    /// The caller takes any group, and the host has none.
    Empty = 4,
}

/// Names the group of a new connection, and waits until the port has accepted it. The error
/// for [`Answer::Empty`] is [`ErrorKind::NotFound`].
pub(crate) async fn name(stream: &mut impl ByteStream, group: &str) -> io::Result<()> {
    let exchange = async {
        send(stream, NAME, group).await?;
        let mut start = [0; MAGIC.len()];
        stream.read_exact(&mut start).await?;
        if start != MAGIC {
            return Err(ErrorKind::InvalidData.into());
        }
        receive_rest(stream).await
    };
    let (tag, host) = exchange.await.map_err(|error| {
        let why =
            format!("the port does not take the name of a group ({error}); is it a `Host`'s?");
        io::Error::new(error.kind(), why)
    })?;
    let host = printable(&host);
    match tag {
        _ if tag == Answer::Accepted as u8 => Ok(()),
        // As at a closed port, so that the followers of a stopped leader elect another one at once.
        _ if tag == Answer::Absent as u8 => Err(io::Error::new(
            ErrorKind::ConnectionRefused,
            format!("{host} runs no group {group:?}"),
        )),
        _ if tag == Answer::Empty as u8 => Err(ErrorKind::NotFound.into()),
        _ => Err(io::Error::other(format!(
            "{host} has as many connections as it may, and all of them are busy"
        ))),
    }
}

/// Returns the name that a caller sends. A caller without one gets a refusal in its own protocol.
pub(super) async fn receive_name(stream: &mut impl ByteStream, host: &str) -> io::Result<String> {
    let mut start = [0; MAGIC.len()];
    stream.read_exact(&mut start).await?;
    if start == MAGIC {
        return Ok(receive_rest(stream).await?.1);
    }

    let mut refusal = bytes::BytesMut::new();
    if start.starts_with(&CLIENT_HELLO) {
        refusal.extend(UNRECOGNIZED_NAME);
    } else {
        let why = format!("{host} runs groups: give the name of one, as SERVICE/GROUP");
        Response::Refused(None, why.into()).write(Version::default(), &mut refusal);
    }
    stream.write_all(&refusal).await?;
    // TCP may discard the refusal if the stream is dropped with unread input.
    stream.close().await?;
    futures::io::copy(stream, &mut futures::io::sink()).await?;
    Err(ErrorKind::InvalidData.into())
}

pub(super) async fn answer(
    stream: &mut impl ByteStream,
    answer: Answer,
    host: &str,
) -> io::Result<()> {
    send(stream, answer as u8, host).await
}

async fn send(stream: &mut impl ByteStream, tag: u8, text: &str) -> io::Result<()> {
    let mut message = [&MAGIC[..], &[tag], text.as_bytes()].concat();
    message.resize(MESSAGE_BYTES, 0);
    stream.write_all(&message).await?;
    stream.flush().await
}

/// Reads the tag and the text of a message. Any bytes are valid.
async fn receive_rest(stream: &mut impl ByteStream) -> io::Result<(u8, String)> {
    let mut rest = [0; MESSAGE_BYTES - MAGIC.len()];
    stream.read_exact(&mut rest).await?;
    let text = String::from_utf8_lossy(&rest[1..]);
    Ok((rest[0], text.trim_end_matches('\0').into()))
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::io::Cursor;

    use super::*;

    fn padded(start: &[u8]) -> Vec<u8> {
        let mut message = start.to_vec();
        message.resize(256, 0);
        message
    }

    #[test]
    fn messages_keep_their_bytes() {
        for (answer, golden, outcome) in [
            (Answer::Accepted, b"SYG\x01\x01h", None),
            (
                Answer::Absent,
                b"SYG\x01\x02h",
                Some("h runs no group \"a/b\""),
            ),
            (
                Answer::Full,
                b"SYG\x01\x03h",
                Some("h has as many connections"),
            ),
            (Answer::Empty, b"SYG\x01\x04h", Some("entity not found")),
        ] {
            let exchange = [padded(b"SYG\x01\x00a/b"), padded(golden)].concat();
            let mut port = Cursor::new(exchange[..256].to_vec());
            assert_eq!(block_on(receive_name(&mut port, "h")).unwrap(), "a/b");
            block_on(super::answer(&mut port, answer, "h")).unwrap();
            assert_eq!(port.into_inner(), exchange);

            let mut caller = Cursor::new([vec![0; 256], padded(golden)].concat());
            let error = block_on(name(&mut caller, "a/b")).err();
            assert_eq!(error.is_some(), outcome.is_some());
            assert!(error.is_none_or(|it| it.to_string().starts_with(outcome.unwrap())));
            assert_eq!(caller.into_inner(), exchange);
        }
    }
}
