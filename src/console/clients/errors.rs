//! A client's errors as sentences: what has happened, and what to do about it.

use std::collections::BTreeMap;

use super::RECENT_MS;
use super::census::{CONSUMER_KEYS, Sighting};
use crate::survey::GroupSurvey;
use crate::text::NumberText;
use crate::topics::Example;
use crate::visit::Visit;
use ottla_base::common::{CompactSort, quoted};
use ottla_broker::activity::{
    Cause, ClientKey, ErrorClass, ErrorEntry, Failure, FailureKind, SecurityFault, Subject, shorten,
};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_security::{AclOperation, ClientIdentity, Principal, Resource};

/// What consumers send besides [`CONSUMER_KEYS`].
const SHARED_KEYS: &[ApiKey] = &[
    ApiKey::Metadata,
    ApiKey::FindCoordinator,
    ApiKey::ListOffsets,
    ApiKey::SyncGroup,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::ShareAcknowledge,
];
const PRODUCER_KEYS: &[ApiKey] = &[
    ApiKey::Produce,
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::EndTxn,
    ApiKey::TxnOffsetCommit,
];

pub struct ClientError {
    pub failure: Failure,
    pub api: Option<ApiKey>,
    pub count: u64,
    pub age_ms: i64,
    pub first_age_ms: i64,
    /// For how long it has kept coming, if it still does.
    pub lasting_ms: Option<i64>,
    /// Whether the client may have given up because of it.
    is_obstacle: bool,
    pub is_routine: bool,
    /// Whether its cause is known to be gone.
    pub is_solved: bool,
    pub fact: String,
    pub advice: String,
    /// What follows the advice, for a shell.
    pub command: Option<String>,
}

impl ClientError {
    /// Joins the like errors of all nodes, and returns the latest first.
    pub fn all_of(visit: &Visit, key: &ClientKey, sightings: &[Sighting]) -> Vec<Self> {
        let entries =
            sightings.iter().flat_map(|it| it.report.errors.iter().map(|entry| (it.now_ms, entry)));
        let mut entries = Vec::from_iter(entries);
        entries.compact_sort_by_key(|(now_ms, entry)| now_ms - entry.last_ms);
        let mut subjects = sightings.iter().flat_map(|it| &it.report.subjects);
        let is_only_member = subjects.any(|it| matches!(it, Subject::Group(_)))
            && !sightings.iter().any(|it| it.has_used(PRODUCER_KEYS));
        let (mut errors, mut positions) = (Vec::new(), BTreeMap::new());
        for (now_ms, entry) in entries {
            let Failure { kind, subject, .. } = &entry.failure;
            let reason = entry.api_key.is_none().then(|| String::from_iter(entry.failure.reason()));
            let position =
                *positions.entry((entry.api_key, kind, subject, reason)).or_insert_with(|| {
                    errors.push(Self::new(visit, key, entry, now_ms));
                    errors.len() - 1
                });
            let error = &mut errors[position];
            error.count += entry.count;
            // Consumers go on asking for a deleted topic. If they still want it, their group says so.
            if !(is_only_member && lacks_topic(entry) && entry.has_found_topic) {
                error.lasting_ms = error.lasting_ms.max(lasting_ms(entry, now_ms));
            }
            error.is_routine &= error.lasting_ms.is_none();
            error.first_age_ms = error.first_age_ms.max(now_ms - entry.first_ms);
        }
        errors
    }

    fn new(visit: &Visit, key: &ClientKey, entry: &ErrorEntry, now_ms: i64) -> Self {
        let (failure, api) =
            (entry.failure.clone(), entry.api_key.and_then(|it| ApiKey::try_from(it).ok()));
        // That a topic exists solves nothing for a client that is still told otherwise.
        let is_still_told = lacks_topic(entry) && lasting_ms(entry, now_ms).is_some();
        let is_solved = !is_still_told && is_solved(visit, key, &failure);
        // So begins every client whose topic is created for it.
        let is_creation = is_solved
            && api == Some(ApiKey::Metadata)
            && !matches!(failure.cause, Cause::Denial { .. });
        let [fact, advice] = sentences(key, &failure);
        let (age_ms, is_routine) = (now_ms - entry.last_ms, entry.is_routine() || is_creation);
        Self {
            command: acl_command(visit, key, &failure),
            failure,
            api,
            count: 0,
            age_ms,
            first_age_ms: 0,
            lasting_ms: None,
            is_obstacle: is_obstacle(entry),
            is_routine,
            is_solved,
            fact,
            advice,
        }
    }

    pub fn name(&self) -> &'static str {
        match self.failure.kind {
            FailureKind::Code(code) => code_name(code),
            FailureKind::Throttle => "throttled",
            FailureKind::Login => match self.failure.security_fault {
                Some(SecurityFault::TlsHandshake | SecurityFault::UnexpectedTls) => "TLS failed",
                Some(SecurityFault::MissingLogin) | None => "login failed",
            },
            FailureKind::ConnectionLimit => "connection limit",
            FailureKind::Idleness | FailureKind::Disconnection => "disconnected",
        }
    }

    fn is_in(&self, lists: &[&[ApiKey]]) -> bool {
        self.api.is_some_and(|api| lists.iter().any(|keys| keys.contains(&api)))
    }

    /// The rule by which an error becomes a finding: it keeps coming, or it has lately stopped the client.
    pub fn lasts(&self) -> bool {
        !self.is_solved
            && (self.lasting_ms.is_some() || self.is_obstacle && self.age_ms < RECENT_MS)
    }

    /// A failed connection has no user, so the one that succeeds counts as another client.
    pub fn note_connection(&mut self, age_ms: i64) {
        if self.api.is_none() && age_ms < self.age_ms {
            self.is_obstacle = false;
        }
    }

    pub fn is_denial(&self) -> bool {
        matches!(self.failure.cause, Cause::Denial { .. })
    }

    /// Whether the group has a finding of its own for the same cause.
    pub fn is_told_by(&self, group: &GroupSurvey) -> bool {
        matches!(self.failure.cause, Cause::Range { .. })
            && matches!(&self.failure.subject, Some(Subject::Topic(name)) if group.is_out_of_range(name))
    }

    pub fn concerns_consumer_in(&self, group: &Subject) -> bool {
        let subject = self.failure.subject.as_ref();
        self.is_in(&[CONSUMER_KEYS, SHARED_KEYS])
            && subject.is_none_or(|it| it == group || matches!(it, Subject::Topic(_)))
    }
}

fn lasting_ms(entry: &ErrorEntry, now_ms: i64) -> Option<i64> {
    match entry.class() {
        ErrorClass::Answer => None,
        ErrorClass::Routine if entry.is_overcome => None,
        _ => entry.streak.lasting_ms(now_ms),
    }
}

fn is_obstacle(entry: &ErrorEntry) -> bool {
    // A success may have been for another topic, and the ACLs tell exactly when a denial is over.
    if matches!(entry.failure.cause, Cause::Denial { .. }) {
        return true;
    }
    // A client that stays may ask for its missing topic only every few minutes.
    if lacks_topic(entry) && entry.connection.is_some() && !entry.has_found_topic {
        return true;
    }
    let is_final = entry.class() == ErrorClass::Final;
    // The user of an admin tool has seen its error, and anybody may ask once for a topic.
    let is_unattended = match entry.api_key.and_then(|it| ApiKey::try_from(it).ok()) {
        None | Some(ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) => true,
        Some(ApiKey::Metadata) => entry.count > 1,
        Some(api) => [CONSUMER_KEYS, PRODUCER_KEYS, SHARED_KEYS].iter().any(|it| it.contains(&api)),
    };
    is_final && is_unattended && !entry.is_overcome
}

fn lacks_topic(entry: &ErrorEntry) -> bool {
    entry.failure.code() == Some(ErrorCode::UnknownTopicOrPartition)
        && entry.count > 1
        && !entry.is_overcome
}

pub fn code_name(code: i16) -> &'static str {
    ErrorCode::try_from(code).map_or("unknown error", ErrorCode::name)
}

fn text_of(cause: &Cause) -> &str {
    if let Cause::Text(text) = cause { text.trim_end_matches('.') } else { "" }
}

fn is_solved(visit: &Visit, key: &ClientKey, failure: &Failure) -> bool {
    match (&failure.cause, &failure.subject) {
        _ if is_concealed(failure) => false,
        (Cause::Denial { operation }, subject) => {
            let client = Principal::parse(&key.principal)
                .map(|principal| ClientIdentity { principal, host: key.host });
            let (Some(authorizer), Some(client)) = (&visit.node.authorizer, client) else {
                return false;
            };
            let resource = subject.as_ref().map_or(Resource::Cluster, Subject::resource);
            AclOperation::from_code(*operation).is_some_and(|operation| {
                authorizer.allows(&client, operation, resource)
                    || operation == AclOperation::IdempotentWrite
                        && authorizer.allows_writing_any_topic(&client)
            })
        }
        (_, Some(Subject::Topic(name)))
            if failure.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
        {
            visit
                .image()
                .topic(name)
                .is_some_and(|it| (failure.partition.unwrap_or(0) as usize) < it.partitions.len())
        }
        _ => false,
    }
}

fn is_concealed(failure: &Failure) -> bool {
    matches!(failure.cause, Cause::Denial { .. } | Cause::Unknown)
        && failure.subject.as_ref().is_some_and(|it| it.resource().name().is_empty())
}

fn place_of(failure: &Failure) -> String {
    match (&failure.subject, failure.partition) {
        (Some(subject), _) if is_concealed(failure) => {
            let kind = subject.resource().resource_type().to_string().to_lowercase();
            format!("a {} that you may not describe", kind.replace('_', " "))
        }
        (Some(Subject::Topic(name)), Some(index)) => {
            format!("partition {index} of the topic {}", quoted(name))
        }
        (Some(Subject::Topic(name)), None) => format!("the topic {}", quoted(name)),
        (Some(Subject::Group(id)), _) => format!("the group {}", quoted(id)),
        (Some(Subject::TransactionalId(id)), _) => format!("the transactional id {}", quoted(id)),
        _ if failure.code() == Some(ErrorCode::DelegationTokenAuthorizationFailed) => {
            "the token's owner".to_owned()
        }
        _ => "the cluster".to_owned(),
    }
}

/// The fact and the advice.
fn sentences(key: &ClientKey, failure: &Failure) -> [String; 2] {
    let place = place_of(failure);
    let (fact, advice) = match (&failure.cause, failure.code()) {
        (Cause::Denial { operation }, _) => return denial_sentences(key, failure, *operation),
        (Cause::Size { size_bytes, max_bytes }, _) => (
            format!(
                "A batch of {} bytes was over the limit of {} bytes for {place}.",
                size_bytes.count_text(),
                max_bytes.count_text()
            ),
            "Send smaller batches, compress them, or raise max.message.bytes of the topic.",
        ),
        (Cause::Range { offset, start, end }, _) => (
            format!(
                "Offset {offset} was out of range: {place} began at offset {start} and ended at {end}."
            ),
            match offset < start {
                true => {
                    "Retention or a deletion has removed those records. The consumer goes on as auto.offset.reset says, or stops until its offset is reset."
                }
                false => {
                    "The topic may have been created anew. The consumer goes on as auto.offset.reset says, or stops until its offset is reset."
                }
            },
        ),
        (Cause::Delay { delay_ms }, _) => (
            format!("It was over a quota, and was throttled for {}.", delay_ms.duration_text()),
            "Slow the client down, or raise the quota of its user or client id with kafka-configs.",
        ),
        (_, Some(ErrorCode::UnknownTopicOrPartition)) if failure.subject.is_some() => (
            format!("It asked for {place}, which did not exist."),
            "Check the name, or create it. A topic is created on first use only if both the client and auto.create.topics.enable allow that.",
        ),
        (cause, Some(code)) => {
            let text = Some(text_of(cause))
                .filter(|it| !it.is_empty())
                .unwrap_or(code.exception().1.trim_end_matches('.'));
            let place =
                if failure.subject.is_some() { format!(" for {place}") } else { String::new() };
            (format!("A request{place} failed: {text}."), advice_for(code))
        }
        (_, None) => connection_sentences(&key.listener, failure),
    };
    [fact, advice.to_owned()]
}

fn denial_sentences(key: &ClientKey, failure: &Failure, operation: i8) -> [String; 2] {
    let (principal, place) = (&key.principal, place_of(failure));
    let operation = AclOperation::from_code(operation).unwrap_or(AclOperation::All);
    // Clients stop at the first denial, which is seldom of the right that they are after.
    let right = match (operation, &failure.subject) {
        (AclOperation::Describe, Some(Subject::Topic(_))) => {
            format!("READ (to consume) or WRITE (to produce) on {place}; both include DESCRIBE")
        }
        (AclOperation::Describe, Some(Subject::Group(_))) => {
            format!("READ on {place}, which includes DESCRIBE")
        }
        (AclOperation::Describe, Some(Subject::TransactionalId(_))) => {
            format!("WRITE on {place}, which includes DESCRIBE")
        }
        (AclOperation::IdempotentWrite, _) => "WRITE on its topic, which suffices".to_owned(),
        _ => format!("{operation} on {place}"),
    };
    [
        format!("{principal} lacks the right {operation} on {place}."),
        format!(
            "Add an ACL that allows {principal} {right}. If an ACL denies it, remove that one."
        ),
    ]
}

/// There is none where the right or the resource would be a guess.
fn acl_command(visit: &Visit, key: &ClientKey, failure: &Failure) -> Option<String> {
    let Cause::Denial { operation } = failure.cause else { return None };
    let operation = match (AclOperation::from_code(operation)?, &failure.subject) {
        (AclOperation::Describe, Some(Subject::Group(_))) => AclOperation::Read,
        (AclOperation::Describe, Some(Subject::TransactionalId(_))) => AclOperation::Write,
        (AclOperation::IdempotentWrite, _) => return None,
        (operation, _) => operation,
    };
    let resource = match &failure.subject {
        Some(Subject::Topic(name)) => format!("--topic={}", shell_word(name)?),
        Some(Subject::Group(id)) => format!("--group={}", shell_word(id)?),
        Some(Subject::TransactionalId(id)) => format!("--transactional-id={}", shell_word(id)?),
        None if failure.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            "--cluster".to_owned()
        }
        None => return None,
    };
    let example = Example::new(visit)?;
    Some(format!(
        "ottla tools acls --bootstrap-server {}{} --add --allow-principal={} --operation={} {resource}",
        shell_word(&example.address)?,
        if example.is_secured { " --command-config admin.properties" } else { "" },
        shell_word(&key.principal)?,
        operation.to_string().replace('_', "")
    ))
}

/// Quotes a name that a client chose, unless it may be cut, is a wildcard, or would change on its way.
fn shell_word(name: &str) -> Option<String> {
    let padded = format!("{name}{}", char::MAX);
    let is_whole = !name.is_empty() && name.trim() == name && shorten(&padded) == padded;
    let is_plain = !name.contains(|it: char| it.is_control() || "*\\".contains(it));
    (is_whole && is_plain).then(|| format!("'{}'", name.replace('\'', r"'\''")))
}

fn connection_sentences(listener: &str, failure: &Failure) -> (String, &'static str) {
    let reason = text_of(&failure.cause);
    match (failure.security_fault, failure.kind) {
        (Some(SecurityFault::UnexpectedTls), _) => (
            format!("It spoke TLS to the listener {listener}, which has no TLS."),
            "Turn TLS off in its security.protocol, or give it the port of a listener with TLS.",
        ),
        (Some(SecurityFault::TlsHandshake), _) => (
            format!("Its connection to the listener {listener} failed ({reason})."),
            "Check that its security.protocol is SSL or SASL_SSL, and that each side trusts the other's certificate.",
        ),
        (Some(SecurityFault::MissingLogin), _) => (
            format!("It did not log in, which the listener {listener} requires."),
            "Set its security.protocol to SASL_PLAINTEXT or SASL_SSL, with a mechanism, a user and a password.",
        ),
        (None, FailureKind::Login) => (
            format!("Its login on the listener {listener} failed ({reason})."),
            "Check its user, password, sasl.mechanism and security.protocol.",
        ),
        (None, FailureKind::ConnectionLimit) => (
            format!("Its connection was not let in: {reason}."),
            "Let the application reuse its clients, or raise that limit.",
        ),
        _ => (
            format!("The broker closed its connection ({reason})."),
            "If a size is named, send smaller requests or raise that limit. If it sends nothing so large, check that it is a Kafka client with the listener's security.protocol.",
        ),
    }
}

fn advice_for(code: ErrorCode) -> &'static str {
    use ErrorCode as E;
    match code {
        E::IllegalSaslState => {
            "It tries to log in where no login is due. Take SASL out of its security.protocol, or use another listener."
        }
        E::NotEnoughReplicas | E::NotEnoughReplicasAfterAppend => {
            "Start the missing brokers, or lower min.insync.replicas of the topic."
        }
        E::UnknownMemberId | E::IllegalGeneration | E::FencedMemberEpoch => {
            "The group went on without this member. Check that it polls within max.poll.interval.ms."
        }
        E::FencedInstanceId | E::UnreleasedInstanceId => {
            "Give each consumer its own group.instance.id."
        }
        E::InconsistentGroupProtocol => {
            "Give all members of the group the same protocol and a common assignment strategy."
        }
        E::InvalidSessionTimeout => {
            "Keep session.timeout.ms between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms."
        }
        E::ProducerFenced | E::InvalidProducerEpoch => {
            "Give each producer its own transactional.id, and end transactions within transaction.timeout.ms."
        }
        E::CoordinatorNotAvailable | E::CoordinatorLoadInProgress | E::NotCoordinator => {
            "Groups and transactions need a coordinator. See Cluster for a missing broker or a full disk. If its topic cannot be created, start more brokers, or lower offsets.topic.replication.factor or transaction.state.log.replication.factor."
        }
        E::InvalidReplicationFactor => {
            "Start more brokers, or ask for fewer replicas, in the client or in default.replication.factor."
        }
        E::ConcurrentTransactions | E::UnstableOffsetCommit => {
            "It waits for a transaction to end. See Transactions."
        }
        E::RebalanceInProgress | E::MemberIdRequired | E::StaleMemberEpoch => {
            "Its group does not come to rest. The group's page has the causes of its rebalances."
        }
        E::GroupMaxSizeReached => {
            "Run fewer members, or raise the limit for its kind of group: group.max.size, group.consumer.max.size, group.share.max.size or group.streams.max.size."
        }
        E::InvalidTimestamp => {
            "Check the producer's clock, and that it gives timestamps in milliseconds."
        }
        E::UnknownTopicId => "The topic was deleted. Restart the client if it does not notice.",
        _ if code.is_retriable() => {
            "Clients try again by themselves. If it lasts, see Cluster and the broker's log."
        }
        _ => "Trying again will not help, so change what the client sends.",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// An error that came each second from 0 to `last_ms`.
    fn entry(api: ApiKey, code: i16, last_ms: i64) -> ErrorEntry {
        let count = 1 + last_ms / 1000;
        let entry = json!({
            "api_key": api as i16, "count": count, "first_ms": 0, "last_ms": last_ms,
            "is_overcome": false, "has_found_topic": false,
            "failure": {"kind": {"Code": code}, "cause": "Unknown"},
            "streak": {"first_ms": 0, "last_attempt_ms": last_ms, "attempts": count, "longest_pause_ms": 1000},
        });
        serde_json::from_value(entry).unwrap()
    }

    #[test]
    fn every_error_that_keeps_coming_lasts_unless_it_is_an_answer() {
        let answers = [ErrorCode::TopicAlreadyExists as i16, ErrorCode::ElectionNotNeeded as i16];
        for api in [ApiKey::Produce, ApiKey::FindCoordinator, ApiKey::CreateTopics] {
            let passes = |code: &i16| lasting_ms(&entry(api, *code, 12_000), 12_000).is_none();
            assert_eq!(Vec::from_iter((-1..200).filter(passes)), answers);
        }
    }

    #[test]
    fn only_an_open_connection_awaits_a_topic_and_only_one_that_it_never_found() {
        let closed = entry(ApiKey::Metadata, ErrorCode::UnknownTopicOrPartition as i16, 2000);
        assert!(!is_obstacle(&closed));
        let open = ErrorEntry { connection: Some(1), ..closed };
        assert!(is_obstacle(&open));
        assert!(!is_obstacle(&ErrorEntry { has_found_topic: true, ..open }));
    }

    #[test]
    fn advice_names_the_limit_that_was_reached() {
        let cause = json!({"Text": "frame size 9 is over socket.request.max.bytes"});
        let failure = serde_json::from_value(json!({"kind": "Disconnection", "cause": cause}));
        assert!(connection_sentences("A", &failure.unwrap()).1.contains("smaller requests"));
        assert!(advice_for(ErrorCode::GroupMaxSizeReached).contains("group.max.size"));
        assert!(advice_for(ErrorCode::CoordinatorNotAvailable).contains("full disk"));
    }

    #[test]
    fn a_single_error_lasts_only_if_an_application_has_not_got_past_it() {
        let once = |api, code: ErrorCode| entry(api, code as i16, 0);
        let refusal = once(ApiKey::Produce, ErrorCode::MessageTooLarge);
        assert!(is_obstacle(&refusal));
        assert!(!is_obstacle(&ErrorEntry { is_overcome: true, ..refusal }));
        assert!(!is_obstacle(&once(ApiKey::Produce, ErrorCode::NotEnoughReplicas)));
        assert!(!is_obstacle(&once(ApiKey::OffsetCommit, ErrorCode::IllegalGeneration)));
        assert!(!is_obstacle(&once(ApiKey::CreateTopics, ErrorCode::InvalidConfig)));
    }
}
