//! Authorization of the APIs for discovery and cluster administration.

use super::{
    AccessContext, AccessDecision, Authorize, cluster_rules, denial_message, open_rules,
    take_denied,
};
use crate::handlers::{alter_partition_reassignments, elect_leaders, find_coordinator};
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::ottla_mirror::MirrorOperation;
use ottla_protocol::messages::reassignments::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, ApiVersionsRequest, BrokerId,
    DescribeClusterRequest, DescribeLogDirsRequest, DescribeQuorumRequest, ElectLeadersRequest,
    FindCoordinatorRequest, ListPartitionReassignmentsRequest, OttlaMirrorRequest,
    UpdateFeaturesRequest,
};
use ottla_security::AclOperation::{Alter, ClusterAction, Describe};
use ottla_security::Resource::{Cluster, Group, TransactionalId};

// Clients send ApiVersions before they authenticate, so it needs no permission.
open_rules! { ApiVersionsRequest }

impl Authorize for FindCoordinatorRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let key_denial = |key: &str| match self.key_type {
            find_coordinator::KEY_TYPE_GROUP => access.denial(Describe, Group(key)),
            find_coordinator::KEY_TYPE_TRANSACTION => access.denial(Describe, TransactionalId(key)),
            _ => access.denial(ClusterAction, Cluster),
        };
        if access.version < find_coordinator::FIRST_BATCHED_VERSION {
            return AccessDecision::deny_if(key_denial(&self.key), |code| {
                Self::Response::default()
                    .with_error_code(code)
                    .with_error_message(denial_message(code))
                    .with_node_id(BrokerId(-1))
                    .with_port(-1)
            });
        }
        let denied = take_denied(&mut self.coordinator_keys, |key| {
            Some(find_coordinator::no_coordinator(key_denial(key)?).with_key(key.clone()))
        });
        AccessDecision::append(denied, |response: &mut Self::Response| &mut response.coordinators)
    }
}

impl Authorize for DescribeClusterRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        if access.listener.is_controller
            && let Some(code) = access.denial_unless_node(Alter)
        {
            let response = Self::Response::default().with_error_code(code);
            return AccessDecision::Deny(response.with_error_message(denial_message(code)));
        }
        AccessDecision::amend(move |response: &mut Self::Response| {
            access.restrict_operations(&mut response.cluster_authorized_operations, Cluster);
        })
    }
}

impl Authorize for DescribeQuorumRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial_unless_node(Describe), |code| {
            Self::Response::default().with_error_code(code).with_error_message(denial_message(code))
        })
    }
}

impl Authorize for OttlaMirrorRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let is_query = self.operation == MirrorOperation::Describe as i8;
        let operation = if is_query { Describe } else { Alter };
        AccessDecision::deny_if(access.denial(operation, Cluster), |code| {
            Self::Response::default().with_error_code(code).with_error_message(denial_message(code))
        })
    }
}

cluster_rules! {
    UpdateFeaturesRequest: Alter, with_error_message;
    DescribeLogDirsRequest: Describe;
}

impl Authorize for AlterReplicaLogDirsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            let results = self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
                let partitions = topic.partitions.iter().map(|index| {
                    AlterReplicaLogDirPartitionResult::default()
                        .with_partition_index(*index)
                        .with_error_code(code)
                });
                AlterReplicaLogDirTopicResult::default()
                    .with_topic_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            Self::Response::default().with_results(results.collect())
        })
    }
}

impl Authorize for ElectLeadersRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            elect_leaders::error_response(self, code, denial_message(code))
        })
    }
}

impl Authorize for AlterPartitionReassignmentsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Alter, Cluster), |code| {
            alter_partition_reassignments::error_response(self, code, denial_message(code))
        })
    }
}

impl Authorize for ListPartitionReassignmentsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::deny_if(access.denial(Describe, Cluster), |error_code| {
            let to_partition = |&partition_index| {
                OngoingPartitionReassignment::default().with_partition_index(partition_index)
            };
            let topics = self.topics.iter().flatten().map(|topic| {
                OngoingTopicReassignment::default()
                    .with_name(topic.name.clone())
                    .with_partitions(topic.partition_indexes.iter().map(to_partition).collect())
            });
            Self::Response::default()
                .with_error_code(error_code)
                .with_error_message(denial_message(error_code))
                .with_topics(topics.collect())
        })
    }
}
