//! The path of a request under `--test`: it meets a rule or none, is served, and is journaled.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;

use super::TestHooks;
use super::observed::ObservedCall;
use super::rules::{Effect, ErrorScope, Rule};
use super::selection::is_from_node;
use crate::Dispatcher;
use crate::authorization::{ErrorTarget, InjectedError};
use crate::dispatch::{encode_frame, encode_response, refuse};
use crate::handlers::Serving;
use ottla_base::common::NO_OFFSET;
use ottla_net::{CloseReason, IncomingRequest, Reply, RequestProgress, write_error_response};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::FetchResponse;
use ottla_protocol::releases::KafkaRelease;
use ottla_protocol::wire::WireOutput as _;

const DISCONNECT: Reply = Reply::Close(CloseReason::Injected);

impl Dispatcher {
    /// Serves any request of a broker that has `hooks`.
    #[cold]
    pub(crate) fn serve_under_test<'a>(
        &'a self,
        hooks: &'a Arc<TestHooks>,
        incoming: IncomingRequest,
    ) -> Serving<'a> {
        Box::pin(async move {
            if let Some(refusal) = self.refusal(&incoming) {
                return refusal;
            }
            if is_from_node(&incoming.header) {
                return self.serve_admitted(incoming).await;
            }
            match hooks.release.and_then(|release| self.refusal_of(release, &incoming.header)) {
                Some(refusal) => refusal,
                None => self.serve_client(hooks, incoming).await,
            }
        })
    }

    /// Treats a version that `release` does not have like any other unsupported one.
    fn refusal_of(&self, release: KafkaRelease, header: &RequestHeader) -> Option<RequestProgress> {
        let RequestHeader { key, version, .. } = header;
        if release.max_version(*key).is_some_and(|max_version| *version <= max_version) {
            return None;
        }
        if *key == ApiKey::ApiVersions {
            return Some(self.reject_version(header));
        }
        let (client_id, reason) =
            (&header.client_id, format!("Kafka {release} has no {key} v{version}"));
        tracing::warn!(
            ?client_id,
            reason,
            "request refused because of `--as-kafka`; name a newer release"
        );
        Some(refuse(reason))
    }

    /// Does the work of a request, as a broker without hooks would.
    fn serve_admitted(&self, incoming: IncomingRequest) -> Serving<'_> {
        let sample = self.count(&incoming.header);
        self.route(incoming, sample)
    }

    async fn serve_client(
        &self,
        hooks: &Arc<TestHooks>,
        incoming: IncomingRequest,
    ) -> RequestProgress {
        let key = incoming.header.key;
        hooks.gate.note_request((self.role.id, incoming.peer), key);
        // The gate comes first, so that a request that waits for a reset meets no rule of before.
        let pass = hooks.gate.admit(key).await;
        let mut call = ObservedCall::new(hooks, &self.role, &incoming);
        call.rule = hooks.rules.meet(key, &call.request);
        // A Fetch that waits must not outlast a new rule, or it would return records in spite of it.
        while key == ApiKey::Fetch && call.rule.is_none() {
            let served = tokio::select! {
                biased;
                () = hooks.rules.wait_for_match(key, &call.request) => None,
                progress = self.serve_admitted(incoming.clone()) => Some(progress),
            };
            if let Some(progress) = served {
                return journal_when_done(call, progress);
            }
            // The session has moved on, so it is the client's next Fetch that meets the rule.
            if let Some(session_id) = call.fetch_session_id {
                let response = FetchResponse { session_id, ..FetchResponse::default() };
                return RequestProgress::Done(encode_response(
                    &*self.role,
                    &call.header,
                    &response,
                ));
            }
            call.rule = hooks.rules.meet(key, &call.request);
        }
        let Some(rule) = call.rule.clone() else {
            let progress = self.serve_with_error(hooks, &mut call, None, incoming).await;
            return journal_when_done(call, progress);
        };
        if rule.is_after {
            let progress = self.serve_with_error(hooks, &mut call, None, incoming).await;
            drop(pass);
            return RequestProgress::Done(self.affect_reply(hooks, call, &rule, progress).await);
        }
        let progress = match rule.effect {
            Effect::Error(code) => {
                self.serve_with_error(hooks, &mut call, Some(code), incoming).await
            }
            Effect::Delay(duration) => {
                drop(pass);
                self.delay(hooks, &rule, duration).await;
                let _pass = hooks.gate.admit(key).await;
                if call.is_from_before_reset() {
                    return RequestProgress::Done(DISCONNECT);
                }
                self.serve_with_error(hooks, &mut call, None, incoming).await
            }
            Effect::Disconnect => RequestProgress::Done(DISCONNECT),
            Effect::Evict => {
                let group = rule.selection.fields.group.as_deref().unwrap_or_default();
                let member = call.request.committing_member.as_deref();
                // If this fails, so does the commit, with the same error.
                drop(self.role.groups.expire_members(group, member).await);
                self.serve_with_error(hooks, &mut call, None, incoming).await
            }
        };
        journal_when_done(call, progress)
    }

    /// Serves a request without what its rule fails with `code`, and without held batches.
    async fn serve_with_error(
        &self,
        hooks: &TestHooks,
        call: &mut ObservedCall,
        code: Option<ErrorCode>,
        incoming: IncomingRequest,
    ) -> RequestProgress {
        let (key, version) = (call.header.key, call.header.version);
        if let Some(code) = code.filter(|code| fails_response(call, *code)) {
            return RequestProgress::Done(encode_frame(&call.header, true, &|out| {
                write_error_response(key, version, code, out.buffer());
                Ok(())
            }));
        }
        let error = injected_error(hooks, call, code);
        match error.or_else(|| abort_error(hooks, call, &incoming)) {
            Some(error) => {
                let dispatcher = self.with_injected_error(error);
                call.supervise(&self.role, hooks, dispatcher.serve_admitted(incoming)).await
            }
            None => call.supervise(&self.role, hooks, self.serve_admitted(incoming)).await,
        }
    }

    /// Applies a rule with `after`. It waits for the acknowledgement of a Produce here, so that no
    /// later request starts on a connection that is about to be closed.
    async fn affect_reply(
        &self,
        hooks: &TestHooks,
        mut call: ObservedCall,
        rule: &Rule,
        progress: RequestProgress,
    ) -> Reply {
        let mut reply = match progress {
            RequestProgress::Done(reply) => reply,
            RequestProgress::Deferred { reply, .. } => reply.await,
        };
        if let Effect::Error(code) = rule.effect {
            mark_failing_items(&mut call, code);
            reply = overwrite_results(&call, rule, code, reply);
        }
        call.finish(&reply);
        if let Effect::Delay(duration) = rule.effect {
            self.delay(hooks, rule, duration).await;
        }
        if rule.effect == Effect::Disconnect { DISCONNECT } else { reply }
    }

    /// Ends early if the rule is cleared or the broker stops.
    async fn delay(&self, hooks: &TestHooks, rule: &Rule, duration: Duration) {
        tokio::select! {
            biased;
            () = self.role.env.clock.sleep(duration) => {}
            () = hooks.rules.wait_until_cleared(rule) => {}
            () = self.role.stopping.cancelled() => {}
        }
    }
}

/// Has the entry written before the response is sent.
fn journal_when_done(call: ObservedCall, progress: RequestProgress) -> RequestProgress {
    match progress {
        RequestProgress::Done(reply) => {
            call.finish(&reply);
            RequestProgress::Done(reply)
        }
        RequestProgress::Deferred { reply, holds_frame_charge } => {
            let reply = Box::pin(async move {
                let reply = reply.await;
                call.finish(&reply);
                reply
            });
            RequestProgress::Deferred { reply, holds_frame_charge }
        }
    }
}

/// Whether `code` goes into a response that has nothing else. Clients look for the errors of a
/// fetch session only there.
fn fails_response(call: &ObservedCall, code: ErrorCode) -> bool {
    use ErrorCode::{FetchSessionIdNotFound, FetchSessionTopicIdError, InvalidFetchSessionEpoch};
    let is_of_session = matches!(
        code,
        FetchSessionIdNotFound | FetchSessionTopicIdError | InvalidFetchSessionEpoch
    );
    let is_of_member = matches!(
        code,
        ErrorCode::ShareSessionNotFound
            | ErrorCode::InvalidShareSessionEpoch
            | ErrorCode::ShareSessionLimitReached
            | ErrorCode::GroupAuthorizationFailed
    );
    ErrorScope::of(call.header.key) == ErrorScope::Response
        || is_of_member && matches!(call.header.key, ApiKey::ShareFetch | ApiKey::ShareAcknowledge)
        || is_of_session && call.header.key == ApiKey::Fetch && call.header.version >= 7
}

/// Gives `code` to the items that the call's rule fails. That also shows in the journal if there is
/// no response, as with acks=0.
fn mark_failing_items(call: &mut ObservedCall, code: ErrorCode) {
    let Some(rule) = &call.rule else { return };
    let scope = ErrorScope::of(call.header.key);
    for item in &mut call.request.items {
        if rule.selection.covers(item) && scope.can_fail(item) {
            item.error_code = code as i16;
        }
    }
}

/// What authorization must take out of the request, given the `code` of its rule.
fn injected_error(
    hooks: &TestHooks,
    call: &mut ObservedCall,
    code: Option<ErrorCode>,
) -> Option<InjectedError> {
    let scope = ErrorScope::of(call.header.key);
    if scope != ErrorScope::Partition {
        let fields = &call.rule.as_ref()?.selection.fields;
        let target = match (&fields.topic, &fields.group, &fields.transactional_id) {
            _ if scope == ErrorScope::Cluster => ErrorTarget::Everything,
            (Some(name), group, _) => {
                ErrorTarget::Topic { name: name.clone(), group: group.clone() }
            }
            (None, Some(id), _) => ErrorTarget::Group(id.clone()),
            (None, None, Some(id)) => ErrorTarget::TransactionalId(id.clone()),
            (None, None, None) => ErrorTarget::Everything,
        };
        return Some(InjectedError::Resources { code: code? as i16, target });
    }
    if let Some(code) = code {
        mark_failing_items(call, code);
    }
    if call.header.key == ApiKey::Produce {
        hooks.held_batches.hold_back(&mut call.request.items);
    }
    partition_errors(call)
}

/// Fails a request of a transaction that a test's call has aborted.
fn abort_error(
    hooks: &TestHooks,
    call: &mut ObservedCall,
    incoming: &IncomingRequest,
) -> Option<InjectedError> {
    let code = hooks.aborted_txns.check(call, &incoming.body)? as i16;
    if ErrorScope::of(call.header.key) != ErrorScope::Partition {
        return Some(InjectedError::Resources { code, target: ErrorTarget::Everything });
    }
    call.request.items.iter_mut().for_each(|item| item.error_code = code);
    partition_errors(call)
}

fn partition_errors(call: &ObservedCall) -> Option<InjectedError> {
    let failing = call.request.items.iter().filter(|item| item.error_code != 0);
    let mut codes = failing
        .filter_map(|item| Some((item.topic.clone().zip(item.partition)?, item.error_code)))
        .peekable();
    codes.peek()?;
    Some(InjectedError::Partitions(codes.collect()))
}

/// Puts `code` into a finished response, in place of the results that `rule` covers.
fn overwrite_results(call: &ObservedCall, rule: &Rule, code: ErrorCode, reply: Reply) -> Reply {
    let results = call.items_in(&reply);
    // With acks=0 the producer learns of a failure only by losing its connection.
    let Reply::Frame { head, rest, throttle, .. } = reply else { return DISCONNECT };
    // These responses have no records, so their numbers are all in the head.
    let mut head = BytesMut::from(head);
    let mut overwrite = |position: Option<usize>, bytes: &[u8]| {
        if let Some(old) = position.and_then(|start| head.get_mut(start..start + bytes.len())) {
            old.copy_from_slice(bytes);
        }
    };
    for result in results.iter().filter(|result| rule.selection.covers_partition(result)) {
        overwrite(result.error_position, &(code as i16).to_be_bytes());
        overwrite(result.offset_position, &NO_OFFSET.to_be_bytes());
    }
    Reply::Frame { head: head.freeze(), rest, throttle, has_error: true }
}
