//! The greetings that two nodes exchange before the first frame.
//!
//! ```text
//! 0       5     6        8        12
//! | synod | tag | length | crc32  | body ...
//! ```
//!
//! All numbers are little-endian, and the checksum covers tag and body. This layout and the start
//! of a hello never change, so any two versions can report that they are incompatible. A later
//! version may add fields to the end of a hello.

use core::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::codec::formats::trailing;
use synod_core::codec::need;
use synod_core::machine::ClusterKey;
use synod_core::{ClusterId, Decode, DecodeError, Encode, GroupId, NodeId};

use super::refusal::{Groups, PROTOCOL, Refusal};

/// The newest protocol version that this build speaks. Raise it for a message that earlier versions
/// cannot decode, and return it from that message's [`Encode::since_protocol`].
pub(crate) const NEWEST: u16 = 8;

/// The first bytes of every greeting.
pub(crate) const MAGIC: [u8; 5] = *b"synod";

/// The length of the header of a greeting.
pub(crate) const HEADER: usize = 12;

/// The longest valid body.
pub(crate) const LIMIT: usize = 512;

/// How long a new node tries only its own addresses. After that it accepts a peer that it cannot
/// reach, because some networks permit connections in one direction only.
pub(crate) const OWN_ADDRESSES_FIRST: Duration = Duration::from_secs(5);

/// A greeting at the start of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Greeting {
    /// The identity of the sender. The dialler sends its hello first, and the other node answers
    /// with its own.
    Hello(Hello),
    /// The connection is refused. The receiver closes it and reports the reason.
    Refuse(Refusal),
    /// The connection is the link between the two nodes from now on, and replaces any earlier one.
    /// Only the node with the greater id sends this, so both agree on the same connection. The
    /// number increases with each confirmation, so a late one is recognised.
    Confirm(u64),
}

/// The identity of a node and its transport.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The oldest protocol version that the sender speaks.
    pub oldest: u16,
    /// The newest protocol version that the sender speaks.
    pub newest: u16,
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The groups whose messages the sender wants to exchange.
    pub groups: Groups,
    /// The sender.
    pub from: NodeId,
    /// The node that the sender expects as the receiver.
    pub to: NodeId,
    /// A random number that identifies this start of the sender's transport. It distinguishes a
    /// restarted node from one that dials twice.
    pub boot: u64,
    /// The longest frame body that the sender accepts, in bytes.
    pub max_frame: u32,
}

impl Hello {
    pub(crate) fn new(
        cluster: ClusterId,
        group: GroupId,
        from: NodeId,
        to: NodeId,
        boot: u64,
        max_frame: usize,
    ) -> Self {
        Self {
            oldest: PROTOCOL,
            newest: NEWEST,
            cluster,
            groups: Groups::One(group),
            from,
            to,
            boot,
            max_frame: u32::try_from(max_frame).expect("limits keep frames far below 4 GiB"),
        }
    }

    /// Checks that the sender of `hello` speaks this protocol, and that both are the intended nodes.
    pub(crate) fn check(&self, hello: &Self, dialled: Option<NodeId>) -> Result<(), Refusal> {
        if hello.oldest > NEWEST || hello.newest < PROTOCOL {
            return Err(Refusal::Version {
                ours: (PROTOCOL, NEWEST),
                theirs: (hello.oldest, hello.newest),
            });
        }
        if hello.cluster != self.cluster {
            return Err(Refusal::Cluster {
                ours: self.cluster,
                theirs: hello.cluster,
            });
        }
        let ours = self.groups;
        if hello.groups != ours {
            return Err(Refusal::Groups {
                ours,
                theirs: hello.groups,
            });
        }
        if hello.from == self.from {
            return Err(Refusal::OwnId(hello.from));
        }
        if hello.to != self.from {
            return Err(Refusal::Recipient {
                ours: self.from,
                wanted: hello.to,
            });
        }
        match dialled {
            Some(dialled) if dialled != hello.from => {
                return Err(Refusal::Unexpected {
                    dialled,
                    theirs: hello.from,
                });
            }
            _ => {}
        }
        Ok(())
    }
}

/// Checks that two nodes belong to the same cluster, if both already belong to one.
pub(crate) fn check_keys(
    ours: Option<ClusterKey>,
    theirs: Option<ClusterKey>,
) -> Result<(), Refusal> {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) if ours != theirs => Err(Refusal::ClusterKey { ours, theirs }),
        _ => Ok(()),
    }
}

/// The greeting on a new connection that continues an existing link, before the old connection
/// reaches its maximum age. The peer confirms it with the same number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Renewal {
    pub(crate) hello: Hello,
    /// The number of the confirmation of the link.
    pub(crate) number: u64,
    /// The random number of the start of the receiver's transport.
    pub(crate) boot: u64,
}

/// A hello with the key of the sender's cluster at its end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeyedHello {
    pub(crate) hello: Hello,
    pub(crate) key: Option<ClusterKey>,
}

/// A question to any node of the cluster, or its answer. The connection then ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Inquiry {
    pub(crate) cluster: ClusterId,
    pub(crate) from: NodeId,
    pub(crate) text: Bytes,
}

/// The first greeting on a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Opening {
    Hello(KeyedHello),
    Greeting(Greeting),
    Renewal(Renewal),
    Inquiry(Inquiry),
}

/// The tag of a [`Renewal`].
const RENEWAL: u8 = 4;

/// The tag of an [`Inquiry`], whose body may be as long as the header allows.
const INQUIRY: u8 = 5;

impl Encode for Greeting {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Hello(hello) => seal(out, 1, |out| hello.encode(out)),
            Self::Refuse(refusal) => seal(out, 2, |out| refusal.encode(out)),
            Self::Confirm(number) => seal(out, 3, |out| number.encode(out)),
        }
    }
}

impl Encode for KeyedHello {
    fn encode(&self, out: &mut BytesMut) {
        seal(out, 1, |out| {
            self.hello.encode(out);
            self.key.map(|key| key.0).encode(out);
        });
    }
}

impl Encode for Renewal {
    fn encode(&self, out: &mut BytesMut) {
        seal(out, RENEWAL, |out| RenewalBody::encode(self, out));
    }
}

impl Encode for Inquiry {
    fn encode(&self, out: &mut BytesMut) {
        seal(out, INQUIRY, |out| {
            (self.cluster, self.from).encode(out);
            out.put_slice(&self.text);
        });
    }
}

/// Writes a header and its body.
fn seal(out: &mut BytesMut, tag: u8, body: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_slice(&MAGIC);
    out.put_u8(tag);
    out.put_bytes(0, HEADER - MAGIC.len() - 1);
    body(out);
    let length = u16::try_from(out.len() - start - HEADER).expect("greetings are short");
    out[start + 6..start + 8].copy_from_slice(&length.to_le_bytes());
    let sum = checksum(tag, &out[start + HEADER..]);
    out[start + 8..start + HEADER].copy_from_slice(&sum.to_le_bytes());
}

/// Returns whether these first bytes of a connection are a handshake or an alert of TLS.
pub(crate) const fn is_tls(start: &[u8]) -> bool {
    matches!(start, [21 | 22, 3, ..])
}

/// Returns the length of the body after this header.
///
/// # Errors
///
/// [`DecodeError`] if this is not a greeting, or its length is not valid.
pub(crate) fn body_len(header: &[u8; HEADER]) -> Result<usize, DecodeError> {
    if header[..MAGIC.len()] != MAGIC {
        return Err(DecodeError::Invalid {
            what: "greeting",
            why: "does not start as this protocol does",
        });
    }
    let len = usize::from(u16::from_le_bytes([header[6], header[7]]));
    if len > LIMIT && header[5] != INQUIRY {
        return Err(DecodeError::TooLong {
            what: "greeting",
            len: len as u64,
            limit: LIMIT as u64,
        });
    }
    Ok(len)
}

impl Decode for Greeting {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (tag, body) = unseal(input)?;
        Self::read(tag, body)
    }
}

impl Greeting {
    fn read(tag: u8, mut body: Bytes) -> Result<Self, DecodeError> {
        match tag {
            1 => Hello::decode(&mut body).map(Self::Hello),
            2 => Refusal::decode(&mut body).map(Self::Refuse),
            3 => u64::decode(&mut body).map(Self::Confirm),
            tag => Err(DecodeError::Tag {
                what: "greeting",
                tag,
            }),
        }
    }
}

impl Decode for Opening {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (tag, mut body) = unseal(input)?;
        if tag == 1 {
            let hello = Hello::decode(&mut body)?;
            let key = trailing::decode(&mut body)?.flatten().map(ClusterKey);
            return Ok(Self::Hello(KeyedHello { hello, key }));
        }
        if tag == INQUIRY {
            let (cluster, from) = Decode::decode(&mut body)?;
            let text = body;
            return Ok(Self::Inquiry(Inquiry {
                cluster,
                from,
                text,
            }));
        }
        if tag != RENEWAL {
            return Greeting::read(tag, body).map(Self::Greeting);
        }
        RenewalBody::decode(&mut body).map(Self::Renewal)
    }
}

/// Reads a header, and returns the tag and the body if the checksum is correct.
fn unseal(input: &mut Bytes) -> Result<(u8, Bytes), DecodeError> {
    need(input, "greeting", HEADER)?;
    let header = input.split_to(HEADER);
    let header: &[u8; HEADER] = header[..].try_into().expect("the length is checked above");
    let len = body_len(header)?;
    need(input, "greeting", len)?;
    let body = input.split_to(len);
    let tag = header[5];
    let found = u32::from_le_bytes([header[8], header[9], header[10], header[11]]);
    let computed = checksum(tag, &body);
    if found != computed {
        return Err(DecodeError::Checksum {
            what: "greeting",
            found,
            computed,
        });
    }
    Ok((tag, body))
}

synod_core::codec! {
    struct Hello { oldest, newest, cluster, groups, from, to, boot, max_frame };
    struct Renewal as RenewalBody { number, boot, hello };
}

fn checksum(tag: u8, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[tag]);
    hasher.update(body);
    hasher.finalize()
}

#[cfg(test)]
#[path = "hello_tests.rs"]
mod tests;
