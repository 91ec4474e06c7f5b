//! Responses as they fit into frames.

use std::future::ready;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use synod_core::Encode as _;
use synod_core::client::{ClientAnswer, ClientResponse, RequestId};
use synod_core::session::SessionResponse;

use crate::wire::{Call, MAX_PAYLOAD, Many, Request, Response, SMALL, result_bytes};

/// The outcome of one of several requests.
pub(crate) enum Part<'a> {
    Answered(ClientResponse),
    /// It goes on alone. The call is there unless its answer is already decided.
    Open(Option<Call>, BoxFuture<'a, ClientResponse>),
}

/// The work for one response.
pub(super) enum Work<'a> {
    Request(Request),
    /// A request that has arrived with others, and goes on alone.
    Rest(BoxFuture<'a, ClientResponse>),
}

/// A response, and the requests that it leaves open.
pub(super) struct Answered<'a> {
    pub(super) response: Response,
    pub(super) open: Vec<Rest<'a>>,
}

pub(super) struct Rest<'a> {
    /// The call, if it is to be watched.
    pub(super) call: Option<Call>,
    pub(super) work: Work<'a>,
    /// The length of a result that exists already, and that the node no longer counts.
    pub(super) result_bytes: usize,
}

impl<'a> Answered<'a> {
    pub(super) fn call(response: ClientResponse) -> Self {
        Response::Call(fit_frame(response)).into()
    }

    /// Returns the response to the [`Many`] with this number. Long results follow on their own, so
    /// that the limits on frames and on memory apply to each. So do refusals, because a frame
    /// has one kind.
    pub(super) fn many(id: RequestId, parts: Vec<Part<'a>>) -> Self {
        let (mut open, mut room) = (Vec::new(), 4 * SMALL);
        let split = |(position, part)| {
            let (mut call, result_bytes, rest) = match part {
                Part::Answered(response)
                    if result_bytes(&response) <= room.min(SMALL)
                        && !matches!(response.answer, ClientAnswer::Refused(_)) =>
                {
                    room -= result_bytes(&response);
                    return Some(response);
                }
                Part::Answered(response) => {
                    (None, result_bytes(&response), ready(response).boxed())
                }
                Part::Open(call, rest) => (call, 0, rest),
            };
            let id = Many::id_of(id, position);
            call.iter_mut().for_each(|it| *it.id_mut() = id);
            let rest = rest.map(move |response| ClientResponse { id, ..response });
            let work = Work::Rest(rest.boxed());
            open.push(Rest {
                call,
                work,
                result_bytes,
            });
            None
        };
        let response = Response::Many(id, parts.into_iter().enumerate().map(split).collect());
        Self { response, open }
    }
}

impl From<Response> for Answered<'_> {
    fn from(response: Response) -> Self {
        let open = Vec::new();
        Self { response, open }
    }
}

/// Replaces a result that is too long for a frame. It would end the connection at each retry.
pub(super) fn fit_frame(mut to_send: ClientResponse) -> ClientResponse {
    let is_too_long = |result: &Bytes| result.len() > MAX_PAYLOAD;
    if let ClientAnswer::Applied { response, .. } = &mut to_send.answer
        && is_too_long(response)
    {
        *response = SessionResponse::Stale.to_bytes();
    } else if let ClientAnswer::Read { response, .. } = &to_send.answer
        && is_too_long(response)
    {
        let why = format!(
            "the answer has {} bytes, the limit is {MAX_PAYLOAD}",
            response.len()
        );
        to_send.answer = ClientAnswer::Refused(why.into());
    }
    to_send
}
