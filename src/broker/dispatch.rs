//! From an admitted request to its answer's frame: version, decoding, handler, encoding.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut;
use tracing::error;

use super::handlers::{self, Call, Handler, RepeatLimitedItem};
use super::request_metrics::{RequestMeasurement, RequestSample};
use super::{Broker, handlers::api_versions};
use crate::net::{CloseReason, IncomingRequest, Reply, RequestProgress, Service};
use crate::protocol::header::{RequestHeader, write_response_header};
use crate::protocol::wire::{ResponseChunks, WireOutput as _, WireRequest, WireResponse};
use crate::security::Allowed;

/// How often one request may name the same item to describe (decision D10).
const REPEATS_MAX: usize = 16;

/// Serves the requests of all listeners of one broker.
pub struct Dispatcher {
    broker: Arc<Broker>,
}

impl Dispatcher {
    pub fn new(broker: Arc<Broker>) -> Self {
        Self { broker }
    }
}

impl Service for Dispatcher {
    async fn call(&self, incoming: IncomingRequest) -> RequestProgress {
        let (broker, header) = (&self.broker, &incoming.header);
        if !incoming.is_version_supported {
            let response = api_versions::unsupported_version_response();
            let v0_header = RequestHeader { version: 0, ..header.clone() };
            return RequestProgress::Done(encode_response(broker, &v0_header, &response));
        }
        match broker.request_counters.count(header.key, header.version, &broker.env.clock) {
            None => handlers::route(broker, incoming).await,
            Some(sample) => Box::pin(route_timed(broker, incoming, sample)).await,
        }
    }
}

/// Serves a sampled request and records its times once the response is ready.
async fn route_timed(
    broker: &Arc<Broker>,
    incoming: IncomingRequest,
    sample: RequestSample,
) -> RequestProgress {
    let (key, body_bytes) = (incoming.header.key, incoming.body.len());
    let mut serving = pin!(handlers::route(broker, incoming));
    let mut first_poll_end = None;
    let served = poll_fn(|cx| {
        let progress = serving.as_mut().poll(cx);
        let now = broker.env.clock.now();
        let local_end = *first_poll_end.get_or_insert(now);
        progress.map(|progress| (progress, RequestMeasurement { body_bytes, local_end, end: now }))
    });
    let (progress, measurement) = served.await;
    let RequestProgress::AwaitingAcks(reply) = progress else {
        broker.request_counters.record(key, sample, &measurement);
        return progress;
    };
    let broker = broker.clone();
    RequestProgress::AwaitingAcks(Box::pin(async move {
        let reply = reply.await;
        broker.request_counters.record(
            key,
            sample,
            &RequestMeasurement { end: broker.env.clock.now(), ..measurement },
        );
        reply
    }))
}

/// Decodes, asks the handler, encodes.
pub async fn serve<H: Handler>(broker: &Broker, incoming: IncomingRequest) -> RequestProgress {
    let mut call = match decode_request::<H::Request>(incoming) {
        Ok(call) => call,
        Err(reply) => return RequestProgress::Done(reply),
    };
    if let Some((name, ..)) = find_excessive_repeat(H::repeat_limited_items(&call.request)) {
        let (RequestHeader { key, version, .. }, name) = (&call.header, name.escape_ascii());
        let reason = format!("{key} v{version}: names `{name}` more than {REPEATS_MAX} times");
        return RequestProgress::Done(Reply::Close(CloseReason::BadRequest(reason)));
    }
    call.allowed = broker.authorizer.judge(&call.session, || H::access(&call.request));
    let response = H::handle(broker, &call).await;
    RequestProgress::Done(encode_response(broker, &call.header, &response))
}

/// Finds an item that occurs more than [`REPEATS_MAX`] times. Real clients name an item once;
/// repeats would let a small request allocate a huge response.
fn find_excessive_repeat<'a>(
    mut items: impl Iterator<Item = RepeatLimitedItem<'a>>,
) -> Option<RepeatLimitedItem<'a>> {
    let mut repeats: HashMap<RepeatLimitedItem, usize> = HashMap::new();
    items.find(|item| {
        let count = repeats.entry(*item).or_default();
        *count += 1;
        *count > REPEATS_MAX
    })
}

/// # Errors
/// Returns a reply that closes the connection if the body is not valid for its key and version.
pub fn decode_request<R: WireRequest>(incoming: IncomingRequest) -> Result<Call<R>, Reply> {
    let IncomingRequest { header, mut body, peer, listener, session, .. } = incoming;
    match R::decode(&mut body, header.version) {
        Ok(request) => Ok(Call { header, request, peer, listener, session, allowed: Allowed::All }),
        Err(error) => {
            let reason = format!("{} v{}: {error}", header.key, header.version);
            Err(Reply::Close(CloseReason::BadRequest(reason)))
        }
    }
}

/// Encodes a complete response frame and counts its error codes.
pub fn encode_response<R: WireResponse>(
    broker: &Broker,
    header: &RequestHeader,
    response: &R,
) -> Reply {
    broker.request_counters.count_errors(header.key, header.version, response);
    let mut pieces = ResponseChunks::new();
    pieces.buffer().put_i32(0); // the size, known at the end
    write_response_header(header.key, header.version, header.correlation_id, pieces.buffer());
    if let Err(error) = response.encode_chunks(&mut pieces, header.version) {
        error!(api_key = %header.key, version = header.version, %error, "answer cannot be encoded");
        let reason = format!("the answer cannot be encoded: {error}");
        return Reply::Close(CloseReason::BadRequest(reason));
    }
    let throttle = Duration::ZERO; // quotas are not enforced in this version: nothing throttles
    let size = pieces.size_bytes() - 4;
    let (mut head, rest) = pieces.into_head_and_rest();
    head[..4].copy_from_slice(&(size as u32).to_be_bytes());
    Reply::Frame { head: head.freeze(), rest, throttle }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeats_of_the_same_item_count_towards_the_limit() {
        let repeats = |count: usize| std::iter::repeat_n((&b"g"[..], &b"t"[..], 0), count);
        assert_eq!(find_excessive_repeat(repeats(REPEATS_MAX)), None);
        assert_eq!(find_excessive_repeat(repeats(REPEATS_MAX + 1)), repeats(1).next());
        let names: Vec<String> = (0..1_000).map(|number| number.to_string()).collect();
        assert_eq!(
            find_excessive_repeat(names.iter().map(|name| (name.as_bytes(), &b""[..], 0))),
            None
        );
        assert_eq!(
            find_excessive_repeat((0..1_000).map(|partition| (&b""[..], &b"t"[..], partition))),
            None
        );
    }
}
