//! IncrementalAlterConfigs and AlterConfigs. The changes to each resource are atomic.

use std::collections::{BTreeMap, BTreeSet};

use super::bootstrap::ELR_FEATURE;
use super::brokers::ControllerSoftState;
use super::config::{ConfigRules, ProposedConfigs};
use super::config_rules::KafkaConfigRules;
use super::cordon::{self, CORDONED_LOG_DIRS, supports_cordons};
use super::create_topics::CONFIG_VALUE_BYTES_MAX;
use super::error::{
    BrokerRequestError, ControllerError, InvalidConfigError, InvalidRequestError, SizeLimitError,
};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::min_isr;
use super::request::{AlterConfigResult, AlterConfigsParams, ConfigEdit, ConfigEdits, Recipient};
use super::topic_name::check_topic_name;
use ottla_base::common::BrokerId;
use ottla_config::{BrokerConfig, check_direct_change};
use ottla_metadata::{
    ConfigResource, ConfigResourceType, Configs, Image, MARK_KEYS, MIN_ISR_KEY, MinIsrOrigin,
};
use ottla_protocol::records::metadata::{ConfigRecord, MetadataRecord};

/// An operation on one config key (Kafka's `AlterConfigOp.OpType`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigOperation {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

impl ConfigOperation {
    fn from_number(number: i8) -> Option<Self> {
        Some(match number {
            0 => Self::Set,
            1 => Self::Delete,
            2 => Self::Append,
            3 => Self::Subtract,
            _ => return None,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Delete => "DELETE",
            Self::Append => "APPEND",
            Self::Subtract => "SUBTRACT",
        }
    }
}

impl ControllerRequest for AlterConfigsParams {
    type Response = Vec<AlterConfigResult>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let mut counts: BTreeMap<_, usize> = BTreeMap::new();
        for resource in &self.resources {
            *counts.entry((resource.kind, &resource.name)).or_default() += 1;
        }
        let rules = &*cx.inputs.rules;
        let mut plan = ControllerResult::without_records(Vec::with_capacity(self.resources.len()));
        for resource in &self.resources {
            let records = match counts[&(resource.kind, &resource.name)] {
                1 => resource.to_records(self.replaces_all, image, self.recipient, rules),
                _ => Err(InvalidRequestError::DuplicateResource.into()),
            };
            plan.response.push(resource.result(records.map(|it| plan.records.extend(it))));
        }
        if !plan.fits_in_batch(cx) {
            let reject = |it: &ConfigEdits| it.result(Err(SizeLimitError::Batch.into()));
            return ControllerResult::without_records(self.resources.iter().map(reject).collect());
        }
        if self.validate_only {
            plan.records.clear();
        }
        with_partition_effects(plan, image, soft, cx)
    }
}

/// Allowing unclean elections takes effect on the partitions that are without a leader.
fn with_partition_effects<R>(
    mut plan: ControllerResult<R>,
    image: &Image,
    soft: &mut ControllerSoftState,
    cx: &ControllerContext<'_>,
) -> ControllerResult<R> {
    let mut cleared = Vec::new();
    for record in &plan.records {
        let MetadataRecord::Config(config) = record else { continue };
        soft.is_unsettled |= *config.name == *"unclean.leader.election.enable";
        if MARK_KEYS.contains(&&*config.name) {
            soft.returns.note_new_marks(image, cx);
        }
        if *config.name == *MIN_ISR_KEY {
            let is_topic = config.resource_type == ConfigResourceType::Topic as i8;
            soft.is_unsettled |= !is_topic;
            let topic = if is_topic { &*config.resource_name } else { "" };
            cleared.extend(min_isr::clear_elr(image, topic));
        }
    }
    plan.records.extend(cleared);
    plan
}

impl ConfigEdits {
    pub fn result(&self, result: Result<(), ControllerError>) -> AlterConfigResult {
        AlterConfigResult { kind: self.kind, name: self.name.clone(), result }
    }

    fn to_records(
        &self,
        replaces_all: bool,
        image: &Image,
        recipient: Recipient,
        rules: &dyn ConfigRules,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let operations = self.parse_operations()?;
        let resource = resolve_resource(image, self, recipient)?;
        let before = image.configs(&resource).cloned().unwrap_or_default();
        let mut draft = ConfigDraft { overrides: Configs::clone(&before), ..Default::default() };
        if replaces_all {
            // A tool that replaces the settings does not know that the marks are among them.
            draft.overrides.retain(|key, _| MARK_KEYS.contains(&key.as_str()));
        }
        for (edit, operation) in self.edits.iter().zip(operations) {
            draft.apply(&resource, edit, operation, rules)?;
        }
        if replaces_all {
            let removed = before.keys().filter(|key| !draft.overrides.contains_key(*key));
            draft.deleted_keys = removed.cloned().collect();
        }
        draft.into_records(image, &resource, &before, recipient, rules)
    }

    /// Validates a change of broker settings against the `config` of the broker that is about to
    /// forward it, which the controller does not know. Other resources always pass. For a change of
    /// this broker alone, it returns the configuration that the broker would then have.
    ///
    /// # Errors
    /// What the controller would respond if it ran on this broker.
    pub fn check_on_broker(
        &self,
        replaces_all: bool,
        image: &Image,
        config: &BrokerConfig,
    ) -> Result<Option<BrokerConfig>, ControllerError> {
        if self.kind != ConfigResourceType::Broker as i8 {
            return Ok(None);
        }
        let id = BrokerId(config.node.node_id);
        let rules = KafkaConfigRules::new(config.clone());
        let records = self.to_records(replaces_all, image, Recipient::Broker(id), &rules)?;
        if self.name.is_empty() {
            return Ok(None);
        }
        let mut after = image.clone();
        records.iter().for_each(|record| after.apply_record(record));
        let values = |resource| after.configs(&resource).cloned().unwrap_or_default();
        let shared = values(ConfigResource::all_brokers());
        Ok(Some(config.with_dynamic(&shared, &values(ConfigResource::broker(id))).0))
    }

    /// Returns the operation of each edit.
    ///
    /// # Errors
    /// An unknown operation, a duplicate key, or a null value outside a deletion.
    pub fn parse_operations(&self) -> Result<Vec<ConfigOperation>, InvalidRequestError> {
        let mut operations = Vec::with_capacity(self.edits.len());
        let mut keys = BTreeSet::new();
        for edit in &self.edits {
            if !keys.insert(edit.key.as_str()) {
                return Err(InvalidRequestError::DuplicateKey);
            }
            let operation = ConfigOperation::from_number(edit.operation);
            operations
                .push(operation.ok_or(InvalidRequestError::UnknownOperation(edit.operation))?);
        }
        let is_null = |(edit, operation): &(&ConfigEdit, &ConfigOperation)| {
            edit.value.is_none() && **operation != ConfigOperation::Delete
        };
        let nulls = self.edits.iter().zip(&operations).filter(is_null);
        let nulls: Vec<_> = nulls.map(|(edit, _)| edit.key.as_str()).collect();
        match nulls.is_empty() {
            true => Ok(operations),
            false => Err(InvalidRequestError::NullValue(nulls.join(", "))),
        }
    }
}

/// Resolves the resource that `request` names and checks that it can be altered via `recipient`.
fn resolve_resource(
    image: &Image,
    request: &ConfigEdits,
    recipient: Recipient,
) -> Result<ConfigResource, ControllerError> {
    let name = request.name.as_str();
    let kind = ConfigResourceType::from_number(request.kind)
        .ok_or(InvalidRequestError::UnknownResource(request.kind))?;
    match kind {
        ConfigResourceType::Broker if !name.is_empty() => {
            let id = BrokerId(parse_node_id(name)?);
            let is_registered = image.broker(id).is_some() || image.controller(id).is_some();
            match recipient {
                Recipient::Broker(own) | Recipient::Controller(own) if own == id => {}
                Recipient::Broker(expected) => {
                    let received = id.0;
                    return Err(
                        InvalidRequestError::UnexpectedBrokerId { expected, received }.into()
                    );
                }
                _ if id.0 < 0 => return Err(InvalidRequestError::NegativeBrokerId.into()),
                _ if is_registered => {}
                _ => return Err(BrokerRequestError::UnknownNode(id).into()),
            }
            Ok(ConfigResource::broker(id))
        }
        // Log levels are not metadata; only the broker that received the request can change them.
        ConfigResourceType::BrokerLogger => {
            Err(InvalidRequestError::UnknownResource(request.kind).into())
        }
        ConfigResourceType::ClientMetrics if name.is_empty() => {
            Err(InvalidRequestError::EmptySubscription.into())
        }
        ConfigResourceType::Group if name.is_empty() => {
            Err(InvalidRequestError::DefaultResource("group").into())
        }
        ConfigResourceType::Topic
        | ConfigResourceType::Broker
        | ConfigResourceType::ClientMetrics
        | ConfigResourceType::Group => Ok(ConfigResource { kind, name: name.into() }),
    }
}

/// Parses the name of a broker resource as a node id.
///
/// # Errors
/// [`InvalidRequestError::NodeIdNotANumber`].
pub fn parse_node_id(name: &str) -> Result<i32, InvalidRequestError> {
    name.parse().map_err(|_| InvalidRequestError::NodeIdNotANumber(name.to_owned()))
}

/// A working copy of a resource's settings, to which edits are applied.
#[derive(Default)]
struct ConfigDraft {
    overrides: Configs,
    set_keys: Vec<String>,
    deleted_keys: Vec<String>,
}

impl ConfigDraft {
    fn apply(
        &mut self,
        resource: &ConfigResource,
        edit: &ConfigEdit,
        operation: ConfigOperation,
        rules: &dyn ConfigRules,
    ) -> Result<(), ControllerError> {
        let key = edit.key.clone();
        let Some(operand) = edit.value.as_deref().filter(|_| operation != ConfigOperation::Delete)
        else {
            self.overrides.remove(&key);
            self.deleted_keys.push(key);
            return Ok(());
        };
        let value = match operation {
            ConfigOperation::Set | ConfigOperation::Delete => operand.to_owned(),
            ConfigOperation::Append | ConfigOperation::Subtract => {
                let default = rules.list_default(resource.kind, &key);
                let default = default.ok_or_else(|| not_a_list_error(resource, edit, operation))?;
                let current = self.overrides.get(&key).unwrap_or(&default);
                edit_list(current, operand, operation)
            }
        };
        if value.len() > CONFIG_VALUE_BYTES_MAX {
            return Err(InvalidConfigError::TooLong.into());
        }
        self.overrides.insert(key.clone(), value);
        self.set_keys.push(key);
        Ok(())
    }

    /// Stands in for the checks of the broker that a request to a controller has passed by.
    fn check_open_listeners(
        &self,
        image: &Image,
        resource: &ConfigResource,
        before: &Configs,
    ) -> Result<(), InvalidRequestError> {
        if resource.kind != ConfigResourceType::Broker || resource.name.is_empty() {
            return Ok(());
        }
        let id = BrokerId(parse_node_id(&resource.name)?);
        let of_broker = image.broker(id).into_iter().flat_map(|broker| &broker.endpoints);
        let of_controller = image.controller(id).into_iter().flat_map(|node| &node.endpoints);
        let registered: Vec<_> = of_broker.chain(of_controller).map(|it| &*it.name).collect();
        check_direct_change(before, &self.overrides, &registered)
            .map_err(|error| InvalidRequestError::BrokerConfig(error.to_string()))
    }

    /// Validates the draft and returns a record for each key whose value differs from `before`.
    fn into_records(
        self,
        image: &Image,
        resource: &ConfigResource,
        before: &Configs,
        recipient: Recipient,
        rules: &dyn ConfigRules,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        if resource.kind == ConfigResourceType::Topic {
            if resource.name.is_empty() {
                return Err(InvalidRequestError::DefaultResource("topic").into());
            }
            check_topic_name(&resource.name)?;
        }
        let mut names = self.set_keys.iter().chain(&self.deleted_keys);
        if resource.kind == ConfigResourceType::Broker
            && names.any(|name| name == CORDONED_LOG_DIRS)
        {
            if !supports_cordons(image) {
                return Err(InvalidConfigError::CordonUnsupported.into());
            }
            if matches!(recipient, Recipient::Controller(_)) {
                cordon::check_direct_change(before, &self.overrides)?;
            }
        }
        let is_for_other_node = match recipient {
            Recipient::Broker(_) => false,
            Recipient::Controller(id) => {
                !resource.name.is_empty() && *resource != ConfigResource::broker(id)
            }
            Recipient::Forwarded => true,
        };
        let proposed = ProposedConfigs {
            settings: &self.overrides,
            set_keys: &self.set_keys,
            image,
            is_for_other_node,
        };
        if resource.kind == ConfigResourceType::Topic && image.is_read_only() {
            return Err(ControllerError::ReadOnly);
        }
        rules.validate(resource, &proposed)?;
        if matches!(recipient, Recipient::Controller(_)) {
            self.check_open_listeners(image, resource, before)?;
        }
        self.check_min_isr(image, resource)?;
        if resource.kind == ConfigResourceType::Topic && image.topic(&resource.name).is_none() {
            return Err(ControllerError::NoTopicToConfigure(resource.name.clone()));
        }
        Ok(self.changed_records(image, resource, before))
    }

    fn changed_records(
        &self,
        image: &Image,
        resource: &ConfigResource,
        before: &Configs,
    ) -> Vec<MetadataRecord> {
        let sets_min_isr = |key: &str| {
            key == MIN_ISR_KEY
                && *resource == ConfigResource::all_brokers()
                && self.overrides.contains_key(key)
        };
        // An operator who sets the value that the controller has derived makes it stay.
        let is_derived = image.min_isr_origin() != MinIsrOrigin::Operator;
        let keys = self.set_keys.iter().chain(&self.deleted_keys);
        let changed = keys.filter(|key| {
            self.overrides.get(*key) != before.get(*key) || (is_derived && sets_min_isr(key))
        });
        let record = |key: &String| {
            let origin =
                if sets_min_isr(key) { MinIsrOrigin::Operator } else { MinIsrOrigin::Unknown };
            MetadataRecord::from(ConfigRecord {
                resource_type: resource.kind as i8,
                resource_name: resource.name.clone(),
                name: key.as_str().into(),
                value: self.overrides.get(key).map(|value| value.as_str().into()),
                origin: origin as i8,
            })
        };
        changed.map(record).collect()
    }

    /// While eligible leader replicas are enabled, all brokers must agree on `min.insync.replicas`.
    fn check_min_isr(
        &self,
        image: &Image,
        resource: &ConfigResource,
    ) -> Result<(), InvalidConfigError> {
        let has_min_isr = |keys: &[String]| keys.iter().any(|key| key == MIN_ISR_KEY);
        if resource.kind != ConfigResourceType::Broker || image.feature_level(ELR_FEATURE) == 0 {
            return Ok(());
        }
        match resource.name.is_empty() {
            false if has_min_isr(&self.set_keys) || has_min_isr(&self.deleted_keys) => {
                Err(InvalidConfigError::BrokerLevelMinIsr)
            }
            true if has_min_isr(&self.deleted_keys) => Err(InvalidConfigError::MinIsrRemoved),
            _ => Ok(()),
        }
    }
}

fn not_a_list_error(
    resource: &ConfigResource,
    edit: &ConfigEdit,
    operation: ConfigOperation,
) -> InvalidConfigError {
    let key = edit.key.clone();
    match (resource.kind, operation) {
        (ConfigResourceType::Broker, ConfigOperation::Append) => {
            InvalidConfigError::NotABrokerList { operation: "append", key }
        }
        (ConfigResourceType::Broker, _) => {
            InvalidConfigError::NotABrokerList { operation: "subtract", key }
        }
        _ => InvalidConfigError::NotAList { operation: operation.name(), key },
    }
}

/// Appends the missing entries of `operand` to the list `current`, or subtracts them from it. As in
/// Kafka, entries are compared verbatim, including spaces, and empty entries of `current` are
/// dropped.
fn edit_list(current: &str, operand: &str, operation: ConfigOperation) -> String {
    let mut entries: Vec<_> = current.split(',').filter(|entry| !entry.is_empty()).collect();
    let operands = split_like_java(operand).into_iter();
    if operation == ConfigOperation::Append {
        let mut present: BTreeSet<_> = entries.iter().copied().collect();
        entries.extend(operands.filter(|entry| present.insert(*entry)));
    } else {
        // Kafka removes one occurrence, the first, for each time that an entry is named.
        let mut removals: BTreeMap<&str, isize> = BTreeMap::new();
        operands.for_each(|entry| *removals.entry(entry).or_default() += 1);
        entries.retain(|entry| {
            let count = removals.entry(*entry).or_default();
            *count -= 1;
            *count < 0
        });
    }
    entries.join(",")
}

/// Splits at commas like Java's `String.split(",")`, which drops trailing empty entries.
fn split_like_java(text: &str) -> Vec<&str> {
    if text.is_empty() {
        return vec![""];
    }
    let mut entries: Vec<_> = text.split(',').collect();
    while entries.last().is_some_and(|entry| entry.is_empty()) {
        entries.pop();
    }
    entries
}
