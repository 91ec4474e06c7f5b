//! The frames of requests and responses.
//!
//! | frame | its header has | its body has |
//! |---|---|---|
//! | a request | the client's [`Version`] | the request |
//! | a response | 0 | [`WITH_FIELDS`] and the [`Fields`], if there are any, and then the response |
//! | a response to a client of 0.2.0 | the code of the kind of a refusal | the response |
//!
//! A frame has only one kind, so a refusal never travels in a [`Response::Many`].
//!
//! The operations of `Server::admin` and relayed calls name no version, so their responses have no
//! tagged fields.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};
use synod_core::client::{ClientAnswer, ClientResponse};
use synod_core::frame::write_frame;
use synod_core::{Decode, DecodeError, Encode, GroupId};

use super::{Request, Response};
use crate::failure::{Failure, FailureKind};
use crate::tagged_fields::{Fields, Tag, Version};

/// The first byte of a body with tagged fields. No response has this tag.
const WITH_FIELDS: u8 = 255;

/// The code of the kind of a refusal.
const KIND: Tag = Tag::optional(1);

/// The content of a frame.
pub(crate) trait Message: Encode + Decode {
    /// Appends the frame for a peer of this version to `out`.
    fn write(&self, peer: Version, out: &mut BytesMut);

    /// Reads a frame, and notes the version of the peer if the frame has it.
    fn read(header: GroupId, body: Bytes, peer: &mut Version) -> io::Result<Self>;
}

impl Message for Request {
    fn write(&self, _: Version, out: &mut BytesMut) {
        write_frame(Version::Tagged.header(), out, |out| self.encode(out));
    }

    fn read(header: GroupId, body: Bytes, peer: &mut Version) -> io::Result<Self> {
        *peer = Version::of_header(header);
        Self::decode_all(body).map_err(malformed)
    }
}

impl Message for Response {
    fn write(&self, peer: Version, out: &mut BytesMut) {
        let kind = self.refusal_kind();
        if peer == Version::Positional {
            let code = kind.unwrap_or(FailureKind::Other).code();
            return write_frame(GroupId(code.into()), out, |out| self.encode(out));
        }

        let mut fields = Fields::default();
        fields.put(KIND, &kind.map_or(0, FailureKind::code));
        write_frame(GroupId(0), out, |out| {
            if !fields.is_empty() {
                WITH_FIELDS.encode(out);
                fields.encode(out);
            }
            self.encode(out);
        });
    }

    fn read(header: GroupId, mut body: Bytes, _: &mut Version) -> io::Result<Self> {
        let mut code = u8::try_from(header.0).unwrap_or(0);
        if body.first() == Some(&WITH_FIELDS) {
            body.advance(1);
            let mut fields = Fields::decode(&mut body).map_err(malformed)?;
            code = fields.take(KIND).map_err(malformed)?;
            if let Some(unknown) = fields.unknown() {
                return Err(io::Error::other(format!("{unknown}; upgrade this client")));
            }
        }

        let mut response = Self::decode_all(body).map_err(malformed)?;
        match &mut response {
            Self::Refused(_, failure) => failure.kind = FailureKind::of_code(code),
            Self::Call(ClientResponse {
                answer: ClientAnswer::Refused(reason),
                ..
            }) => reason.code = code,
            _ => {}
        }
        Ok(response)
    }
}

impl Response {
    fn refusal_kind(&self) -> Option<FailureKind> {
        match self {
            Self::Refused(_, failure) => Some(failure.kind),
            Self::Call(ClientResponse {
                answer: ClientAnswer::Refused(reason),
                ..
            }) => Some(Failure::of_refusal(reason).kind),
            _ => None,
        }
    }
}

/// A response has only the text. The frame has the kind.
impl Encode for Failure {
    fn encode(&self, out: &mut BytesMut) {
        self.to_string().encode(out);
    }
}

impl Decode for Failure {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        String::decode(input).map(Self::from)
    }
}

pub(super) fn malformed(error: DecodeError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use synod_core::Refusal;
    use synod_core::client::RequestId;
    use synod_core::frame::read_frame;

    use super::*;
    use crate::wire::Operation;

    /// Returns both responses that can carry a refusal.
    fn refusals(failure: &Failure) -> [Response; 2] {
        let call = ClientResponse {
            id: RequestId(1),
            attempt: 1,
            leader: None,
            answer: failure.clone().into(),
        };
        [
            Response::Call(call),
            Response::Refused(None, failure.clone()),
        ]
    }

    fn written(message: &impl Message, peer: Version) -> (GroupId, Bytes) {
        let mut out = BytesMut::new();
        message.write(peer, &mut out);
        read_frame(&mut out.freeze(), 1000).unwrap()
    }

    fn received((header, body): (GroupId, Bytes)) -> io::Result<Failure> {
        match Response::read(header, body, &mut Version::default())? {
            Response::Refused(_, failure) => Ok(failure),
            Response::Call(ClientResponse {
                answer: ClientAnswer::Refused(reason),
                ..
            }) => Ok(Failure::of_refusal(&reason)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_kind_arrives_with_any_wording_at_a_client_of_either_version() {
        let full = Refusal::StorageFull.to_string();
        for kind in FailureKind::ALL {
            for why in ["new words", "", &full, "\x006\0a mark"] {
                let failure = kind.with(why);
                for response in refusals(&failure) {
                    let tagged = written(&response, Version::Tagged);
                    assert_eq!(received(tagged).unwrap(), failure);

                    let positional = written(&response, Version::Positional);
                    let code = GroupId(kind.code().into());
                    assert_eq!(positional, (code, response.to_bytes()));
                    assert_eq!(received(positional).unwrap(), failure);
                }
            }
        }
    }

    #[test]
    fn a_server_sends_fields_only_to_a_client_that_has_named_its_version() {
        let (header, body) = written(&Request::Admin(Operation::Status), Version::default());
        for (header, version) in [(header, Version::Tagged), (GroupId(0), Version::Positional)] {
            let mut peer = Version::default();
            Request::read(header, body.clone(), &mut peer).unwrap();
            assert_eq!(peer, version);
        }

        let refusal = Response::Refused(None, FailureKind::DiskFull.with("x"));
        let golden = b"\xff\x01\0\0\0\x02\0\x01\0\0\0\x06\x03\0\x01\0\0\0x";
        assert_eq!(written(&refusal, Version::Tagged).1, golden[..]);
        assert_eq!(written(&Response::Unknown, Version::Tagged).1, [4][..]);
    }

    #[test]
    fn an_unknown_field_is_skipped_unless_it_is_required() {
        let failure = FailureKind::DiskFull.with("x");
        let with = |tag| {
            let mut fields = Fields::default();
            fields.put(tag, &7_u64);
            fields.put(KIND, &failure.kind.code());
            let refusal = Response::Refused(None, failure.clone());
            received((GroupId(0), (WITH_FIELDS, (fields, refusal)).to_bytes()))
        };
        assert_eq!(with(Tag::optional(900)).unwrap(), failure);
        assert_eq!(
            with(Tag::required(900)).unwrap_err().to_string(),
            "it runs a later release of synod, and requires the unknown field 900; upgrade this client"
        );
    }

    #[test]
    fn the_kinds_keep_their_codes_and_that_of_a_later_release_is_other() {
        let body = Response::Refused(None, "no".into()).to_bytes();
        let kind = |code| received((GroupId(code), body.clone())).unwrap().kind;
        assert_eq!(
            format!("{:?}", Vec::from_iter((1..=11).map(kind))),
            "[DirectoryLocked, AddressInUse, LostData, ExistingData, ChangedHistory, DiskFull, \
             NotAMember, NeedsUpgrade, PermissionDenied, Other, ClusterReplaced]"
        );
        assert_eq!(kind(200), FailureKind::Other);
    }

    #[test]
    fn a_full_disk_has_its_kind() {
        let ClientAnswer::Refused(reason) = Refusal::StorageFull.into() else {
            panic!("it is final");
        };
        assert_eq!(Failure::of_refusal(&reason).kind, FailureKind::DiskFull);
    }
}
