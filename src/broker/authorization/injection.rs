//! Errors that a test injects. They take the path of a denial, which already keeps an item
//! from the handler and gives it an error in the form that its API has.

use std::collections::HashMap;
use std::sync::Arc;

use uuid::Uuid;

use super::{AccessContext, AccessDecision, Authority};
use crate::duplicates::merge_topics;
use ottla_base::common::TopicName;
use ottla_protocol::StrBytes;
use ottla_protocol::messages::list_offsets::{ListOffsetsTopic, ListOffsetsTopicResponse};
use ottla_protocol::messages::offsets::{OffsetCommitRequestTopic, OffsetCommitResponseTopic};
use ottla_protocol::messages::produce::{TopicProduceData, TopicProduceResponse};
use ottla_protocol::messages::{list_offsets, offsets, produce};
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Resource};

/// What fails in one request, and with which error code.
pub enum InjectedError {
    Partitions(HashMap<(TopicName, i32), i16>),
    Resources { code: i16, target: ErrorTarget },
}

/// The resources whose permission check yields the injected error.
pub enum ErrorTarget {
    Everything,
    /// The `group` matters only in a request for several groups.
    Topic {
        name: String,
        group: Option<String>,
    },
    Group(String),
    TransactionalId(String),
}

/// Lets the rules run for an injected error where there is no authorizer.
pub struct NoRestrictions;

impl Authorizer for NoRestrictions {
    fn allows(&self, _: &ClientIdentity, _: AclOperation, _: Resource<'_>) -> bool {
        true
    }

    fn allows_writing_any_topic(&self, _: &ClientIdentity) -> bool {
        true
    }
}

impl AccessContext {
    /// The code that is injected for `resource`.
    pub(super) fn injected_code(&self, resource: Resource<'_>) -> Option<i16> {
        let InjectedError::Resources { code, target } = self.injected.as_deref()? else {
            return None;
        };
        let is_target = match target {
            ErrorTarget::Everything => true,
            ErrorTarget::Topic { name, .. } => resource == Resource::Topic(name),
            ErrorTarget::Group(id) => resource == Resource::Group(id),
            ErrorTarget::TransactionalId(id) => resource == Resource::TransactionalId(id),
        };
        is_target.then_some(*code)
    }

    /// The code that is injected for a partition. `topic` is called only if there are any.
    pub(super) fn injected_partition_code(
        &self,
        topic: impl FnOnce() -> TopicName,
        index: i32,
    ) -> Option<i16> {
        let InjectedError::Partitions(codes) = self.injected.as_deref()? else { return None };
        codes.get(&(topic(), index)).copied()
    }

    /// The context for the checks that a permission on the cluster makes unnecessary. That is
    /// `None` if the client has it, unless an error is injected.
    pub(super) fn unless_allowed_on_cluster(self, operation: AclOperation) -> Option<Self> {
        if !self.allows(operation, Resource::Cluster) {
            return Some(self);
        }
        self.injected.as_ref()?;
        let authority = Authority::shared(self.authority.role.clone(), Arc::new(NoRestrictions));
        Some(Self { authority: authority.local(), ..self })
    }

    /// The context for the topics of the group `id`, in a request for several groups.
    pub(super) fn within_group(&self, id: &str) -> Self {
        let is_for_another = |error: &InjectedError| {
            matches!(error, InjectedError::Resources {
                target: ErrorTarget::Topic { group: Some(group), .. }, ..
            } if group != id)
        };
        let injected = self.injected.clone().filter(|error| !is_for_another(error));
        Self { injected, ..self.clone() }
    }

    /// Removes the partitions with an injected error, and topics that have no others. Returns the
    /// response entries that `to_error` makes of a topic with one such partition.
    pub(super) fn take_injected<T: TopicEntry, E>(
        &self,
        topics: &mut Vec<T>,
        to_error: impl Fn(&T, i16) -> E,
    ) -> Vec<E> {
        let mut errors = Vec::new();
        if self.injected.is_none() {
            return errors;
        }
        topics.retain_mut(|topic| {
            let name = self.resolve_topic_id(topic.id()).unwrap_or_else(|| (**topic.name()).into());
            let partitions = std::mem::take(topic.partitions());
            let mut failing = topic.clone();
            for partition in partitions {
                match self.injected_partition_code(|| name.clone(), T::index(&partition)) {
                    None => topic.partitions().push(partition),
                    Some(code) => {
                        *failing.partitions() = vec![partition];
                        errors.push(to_error(&failing, code));
                    }
                }
            }
            !topic.partitions().is_empty()
        });
        errors
    }
}

impl<R: 'static> AccessDecision<R> {
    /// Like [`Self::append`], and joins the `injected` entries to those of the same topic.
    pub(super) fn append_with_injected<E: TopicEntry + Send + 'static>(
        denied: Vec<E>,
        injected: Vec<E>,
        list: fn(&mut R) -> &mut Vec<E>,
    ) -> Self {
        let Some(first) = injected.first() else { return Self::append(denied, list) };
        let is_by_id = !first.id().is_nil();
        let key =
            move |topic: &E| if is_by_id { Ok(topic.id()) } else { Err(topic.name().clone()) };
        Self::amend(move |response| {
            let topics = list(response).drain(..).chain(injected).chain(denied).collect();
            *list(response) = merge_topics(topics, key, E::partitions);
        })
    }
}

/// A topic with its partitions, in a message of an API whose partitions can fail one by one.
pub(super) trait TopicEntry: Clone {
    type Partition;

    fn name(&self) -> &StrBytes;
    /// Nil in the versions that have names.
    fn id(&self) -> Uuid;
    fn partitions(&mut self) -> &mut Vec<Self::Partition>;
    fn index(partition: &Self::Partition) -> i32;
}

macro_rules! topic_entries {
    ($($topic:ty: $partitions:ident [$partition:ty: $index:ident] $($id:ident)?;)*) => {$(
        impl TopicEntry for $topic {
            type Partition = $partition;

            fn name(&self) -> &StrBytes {
                &self.name
            }

            fn id(&self) -> Uuid {
                [$(self.$id,)? Uuid::nil()][0]
            }

            fn partitions(&mut self) -> &mut Vec<$partition> {
                &mut self.$partitions
            }

            fn index(partition: &$partition) -> i32 {
                partition.$index
            }
        }
    )*};
}

topic_entries! {
    TopicProduceData: partition_data [produce::PartitionProduceData: index] topic_id;
    TopicProduceResponse: partition_responses [produce::PartitionProduceResponse: index] topic_id;
    ListOffsetsTopic: partitions [list_offsets::ListOffsetsPartition: partition_index];
    ListOffsetsTopicResponse: partitions [list_offsets::ListOffsetsPartitionResponse: partition_index];
    OffsetCommitRequestTopic: partitions [offsets::OffsetCommitRequestPartition: partition_index] topic_id;
    OffsetCommitResponseTopic: partitions [offsets::OffsetCommitResponsePartition: partition_index] topic_id;
}
