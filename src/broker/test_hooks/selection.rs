//! Checks a [`RequestMatch`], and tries it on requests. Rules and the journal share this.

use super::params::{InvalidParams, RequestMatch};
use crate::items::{Item, Meaning, request_has};
use ottla_base::common::quoted;
use ottla_controller::check_topic_name;
use ottla_net::PeerPurpose;
use ottla_protocol::api::{ApiKey, supported_apis};
use ottla_protocol::header::RequestHeader;

/// The longest string of the protocol.
const NAME_BYTES_MAX: usize = i16::MAX as usize;

/// Whether another node has sent the request. The prefix of its client id does not suffice here,
/// because the client in a test of Ottla may well have it too.
pub fn is_from_node(header: &RequestHeader) -> bool {
    header.client_id.as_deref().and_then(PeerPurpose::of_broker_call).is_some()
}

/// What rules and the journal know of a request.
#[derive(Default)]
pub struct RequestSummary {
    pub node: i32,
    pub client_id: String,
    /// With `node`, this tells the connections of clients with the same id apart.
    pub client_port: u16,
    pub items: Vec<Item>,
    /// The id of the member, if this is a commit of one.
    pub committing_member: Option<String>,
}

/// A valid [`RequestMatch`].
pub struct Selection {
    pub fields: RequestMatch,
    /// The APIs whose requests can match.
    apis: Vec<ApiKey>,
}

impl Selection {
    /// `check_api` says why an API does not suit the caller.
    ///
    /// # Errors
    /// No request can match.
    pub fn new(
        fields: RequestMatch,
        check_api: impl Fn(ApiKey) -> Result<(), String>,
    ) -> Result<Self, InvalidParams> {
        check_values(&fields).map_err(InvalidParams)?;
        let check = |key| check_fields(key, &fields).and_then(|()| check_api(key));
        let apis: Vec<ApiKey> = match &fields.api {
            Some(name) => {
                let apis = ApiKey::ALL.iter().map(|key| (key.name(), *key));
                let key = find_by_name(name, apis, "an API of Kafka, such as `Produce`")?;
                check(key).map_err(InvalidParams)?;
                vec![key]
            }
            None => supported_apis().map(|api| api.key).filter(|key| check(*key).is_ok()).collect(),
        };
        if apis.is_empty() {
            let cause = "no API has all these fields and allows this; give `api` to learn more";
            return Err(InvalidParams(cause.to_owned()));
        }
        Ok(Self { fields, apis })
    }

    /// Whether the fields hold that are not about items.
    pub fn may_match(&self, key: ApiKey, request: &RequestSummary) -> bool {
        self.apis.contains(&key)
            && self.fields.node.is_none_or(|node| node == request.node)
            && holds(&self.fields.client_id, Some(&request.client_id))
    }

    /// The items of a request of `key` that match.
    pub fn items_of<'a>(
        &'a self,
        key: ApiKey,
        request: &'a RequestSummary,
    ) -> impl Iterator<Item = &'a Item> {
        let items = if self.may_match(key, request) { &request.items[..] } else { &[] };
        items.iter().filter(|item| self.covers(item))
    }

    /// Whether an item of a request that matches is among those that do.
    pub fn covers(&self, item: &Item) -> bool {
        self.covers_partition(item)
            && holds(&self.fields.group, item.group.as_deref())
            && holds(&self.fields.transactional_id, item.transactional_id.as_deref())
    }

    /// Like [`Self::covers`] for a response, which does not repeat a group or transactional id.
    pub fn covers_partition(&self, item: &Item) -> bool {
        holds(&self.fields.topic, item.topic.as_deref())
            && self.fields.partition.is_none_or(|index| item.partition == Some(index))
    }
}

fn holds(wanted: &Option<String>, actual: Option<&str>) -> bool {
    wanted.is_none() || wanted.as_deref() == actual
}

fn check_values(fields: &RequestMatch) -> Result<(), String> {
    let names = [
        ("api", &fields.api),
        ("client_id", &fields.client_id),
        ("topic", &fields.topic),
        ("group", &fields.group),
        ("transactional_id", &fields.transactional_id),
    ];
    let is_too_long = |name: &String| name.len() > NAME_BYTES_MAX;
    if let Some((field, _)) = names.iter().find(|(_, name)| name.iter().any(is_too_long)) {
        return Err(format!("`{field}` is longer than the {NAME_BYTES_MAX} bytes of the protocol"));
    }
    if fields.topic.as_deref() == Some("") {
        return Err("`topic` is empty; leave it out to match every topic".to_owned());
    }
    if let Some(name) = fields.topic.as_deref().filter(|name| check_topic_name(name).is_err()) {
        return Err(format!(
            "`topic` must be one legal name, not a list or pattern: {}",
            quoted(name)
        ));
    }
    if let Some(index) = fields.partition.filter(|index| *index < 0) {
        return Err(format!("`partition` is {index}; leave it out to match every partition"));
    }
    match fields.client_id.as_deref().filter(|id| PeerPurpose::of_broker_call(id).is_some()) {
        Some(id) => Err(format!("`{id}` is the client id of nodes, whose requests never match")),
        None => Ok(()),
    }
}

/// Checks that clients send `key` to brokers, and that it can have the `fields`.
fn check_fields(key: ApiKey, fields: &RequestMatch) -> Result<(), String> {
    match key.spec() {
        None => return Err(format!("Ottla does not serve {key}")),
        Some(api) if !api.scope.has_broker() => {
            return Err(format!("only nodes send {key}, and their requests never match"));
        }
        Some(_) if matches!(key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) => {
            return Err(format!("{key} is part of a login, which never matches"));
        }
        Some(_) => {}
    }
    let has_key = request_has(key, Meaning::Key);
    let is_lookup = key == ApiKey::FindCoordinator;
    let RequestMatch { topic, partition, group, transactional_id, .. } = fields;
    let table = [
        ("topic", topic.is_some(), Meaning::Topic, has_key && !is_lookup),
        ("partition", partition.is_some(), Meaning::Partition, false),
        ("group", group.is_some(), Meaning::Group, has_key),
        ("transactional_id", transactional_id.is_some(), Meaning::TransactionalId, is_lookup),
    ];
    let mut given = Vec::new();
    for (field, is_given, meaning, is_kind_of_key) in table {
        if is_given && !is_kind_of_key && !request_has(key, meaning) {
            return Err(format!("{key} never has a `{field}`"));
        }
        if is_given {
            given.push(field);
        }
    }
    match given[..] {
        [first, second] if has_key => {
            Err(format!("{key} has a `{first}` or a `{second}`, not both"))
        }
        _ => Ok(()),
    }
}

/// # Errors
/// `name` is none of the `known` ones. The message says what is `expected`, or suggests a name.
pub fn find_by_name<T>(
    name: &str,
    known: impl Iterator<Item = (&'static str, T)>,
    expected: &str,
) -> Result<T, InvalidParams> {
    // Java's classes have the same names with these endings.
    let simplify = |name: &str| {
        name.trim_end_matches("Request")
            .trim_end_matches("Exception")
            .replace(['_', '-', ' '], "")
            .to_lowercase()
    };
    let name_start: String = name.chars().take(100).collect();
    let mut nearest = (3, None);
    for (candidate, value) in known {
        if candidate == name {
            return Ok(value);
        }
        let distance = strsim::osa_distance(&simplify(&name_start), &simplify(candidate));
        if distance < nearest.0 {
            nearest = (distance, Some(candidate));
        }
    }
    Err(InvalidParams(match nearest.1 {
        Some(candidate) => format!("`{name_start}` is not known; did you mean `{candidate}`?"),
        None => format!("`{name_start}` is not {expected}"),
    }))
}
