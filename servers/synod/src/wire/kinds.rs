//! The way of a refusal's kind from a server to the caller of a client.
//!
//! The header of a frame has the number of a group, which this protocol does not need and release
//! 0.1.6 ignores. A response has the code of its kind there, so its body suits clients of both
//! releases. A frame has only one kind, so a refusal never travels in a [`Response::Many`].
//!
//! Within a process, the client machine of `synod-core` passes on a refusal as one string. That
//! string begins with a mark and the code, which neither a frame nor an error ever has.

use bytes::{Bytes, BytesMut};
use synod_core::client::{ClientAnswer, ClientResponse};
use synod_core::frame::write_frame;
use synod_core::{Decode, DecodeError, Encode, GroupId, Refusal};

use super::{Request, Response};
use crate::failure::{Failure, FailureKind};

/// The header of a request.
const NO_KIND: GroupId = GroupId(0);

const MARK: char = '\0';

/// The content of a frame.
pub(crate) trait Message: Encode + Decode {
    /// Appends the frame to `out`.
    fn write(&self, out: &mut BytesMut) {
        write_frame(NO_KIND, out, |out| self.encode(out));
    }

    fn read(_header: GroupId, body: Bytes) -> Result<Self, DecodeError> {
        Self::decode_all(body)
    }
}

impl Message for Request {}

impl Message for Response {
    fn write(&self, out: &mut BytesMut) {
        let mut write = |kind: FailureKind, plain: &Self| {
            write_frame(GroupId(kind.code().into()), out, |out| plain.encode(out));
        };
        match self {
            Self::Refused(_, failure) => write(failure.kind, self),
            Self::Call(
                response @ ClientResponse {
                    answer: ClientAnswer::Refused(marked),
                    ..
                },
            ) => {
                let Failure { kind, why } = Failure::of_refusal(marked);
                let answer = ClientAnswer::Refused(why.into());
                let plain = ClientResponse {
                    answer,
                    ..*response
                };
                write(kind, &Self::Call(plain));
            }
            _ => write(FailureKind::Other, self),
        }
    }

    fn read(header: GroupId, body: Bytes) -> Result<Self, DecodeError> {
        let kind = u8::try_from(header.0).map_or(FailureKind::Other, FailureKind::of_code);
        let mut response = Self::decode_all(body)?;
        match &mut response {
            Self::Refused(_, failure) => failure.kind = kind,
            Self::Call(one) => {
                if let ClientAnswer::Refused(why) = &one.answer {
                    one.answer = kind.with(why).into();
                }
            }
            _ => {}
        }
        Ok(response)
    }
}

impl From<Failure> for ClientAnswer {
    fn from(Failure { kind, why }: Failure) -> Self {
        Self::Refused(format!("{MARK}{}{MARK}{why}", kind.code()))
    }
}

impl Failure {
    /// Returns the content of a [`ClientAnswer::Refused`].
    pub(crate) fn of_refusal(text: &str) -> Self {
        match text.strip_prefix(MARK).and_then(|it| it.split_once(MARK)) {
            Some((code, why)) => FailureKind::of_code(code.parse().unwrap_or(0)).with(why),
            // The node converts this value itself. A text of the application always has a mark.
            None if text == Refusal::StorageFull.to_string() => FailureKind::DiskFull.with(text),
            None => text.into(),
        }
    }
}

/// The body of a frame has only the text.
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

#[cfg(test)]
mod tests {
    use synod_core::client::RequestId;
    use synod_core::frame::read_frame;

    use super::*;
    use crate::error::RequestError;
    use crate::wire::Framed;

    const fn to_call(answer: ClientAnswer) -> ClientResponse {
        ClientResponse {
            id: RequestId(1),
            attempt: 1,
            leader: None,
            answer,
        }
    }

    /// Returns both refusals with this text, as release 0.1.6 has them.
    fn plain(why: &str) -> [Response; 2] {
        let call = to_call(ClientAnswer::Refused(why.into()));
        [Response::Call(call), Response::Refused(None, why.into())]
    }

    fn frame(header: u8, response: &Response) -> Bytes {
        let mut out = BytesMut::new();
        write_frame(GroupId(header.into()), &mut out, |out| response.encode(out));
        out.freeze()
    }

    fn received(frame: Bytes) -> Failure {
        let answer = match Framed::decode(frame).unwrap() {
            Response::Refused(_, failure) => return failure,
            Response::Call(response) => response.answer,
            Response::Many(_, mut all) => all.remove(0).unwrap().answer,
            other => panic!("{other:?}"),
        };
        match answer {
            ClientAnswer::Refused(marked) => Failure::of_refusal(&marked),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_kind_arrives_with_any_wording_and_a_released_client_gets_the_bare_text() {
        for kind in FailureKind::ALL {
            for why in ["new words", "", "\x006\0a mark"] {
                let failure = kind.with(why);
                let call = Response::Call(to_call(failure.clone().into()));
                let both = [call, Response::Refused(None, failure.clone())];
                for (response, released) in both.iter().zip(plain(why)) {
                    let mut out = BytesMut::new();
                    response.write(&mut out);
                    let mut sent = out.freeze();
                    assert_eq!(received(sent.clone()), failure);
                    assert_eq!(read_frame(&mut sent, 1000).unwrap().1, released.to_bytes());
                }
            }
        }
    }

    #[test]
    fn the_kinds_keep_their_codes_and_that_of_a_later_release_is_other() {
        let [_, refusal] = plain("no");
        let kinds = Vec::from_iter((1..=11).map(|code| received(frame(code, &refusal)).kind));
        assert_eq!(
            format!("{kinds:?}"),
            "[DirectoryLocked, AddressInUse, LostData, ExistingData, ChangedHistory, DiskFull, \
             NotAMember, NeedsUpgrade, PermissionDenied, Other, ClusterReplaced]"
        );
        assert_eq!(received(frame(200, &refusal)).kind, FailureKind::Other);
    }

    #[test]
    fn a_full_disk_has_its_kind() {
        let ClientAnswer::Refused(why) = Refusal::StorageFull.into() else {
            panic!("it is final");
        };
        assert_eq!(RequestError::of_refusal(&why).kind(), FailureKind::DiskFull);
    }
}
