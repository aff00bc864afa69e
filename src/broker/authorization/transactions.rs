//! Authorization of the APIs for producer ids and transactions.

use std::collections::HashMap;

use super::{AccessContext, AccessDecision, Authorize, take_denied};
use crate::error_mapping::code_from_number;
use crate::handlers::{add_partitions_to_txn, write_txn_markers};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    InitProducerIdRequest, ListTransactionsRequest, WriteTxnMarkersRequest,
};
use ottla_security::AclOperation::{Alter, ClusterAction, Describe, IdempotentWrite, Read, Write};
use ottla_security::Resource::{Cluster, Group, Topic, TransactionalId};

impl Authorize for InitProducerIdRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = match &self.transactional_id {
            Some(id) => access.denial(Write, TransactionalId(id)),
            None if access.authority.authorizer.allows_writing_any_topic(&access.client) => {
                access.injected_code(Cluster)
            }
            None => access.denial(IdempotentWrite, Cluster),
        };
        AccessDecision::deny_if(code, |code| {
            Self::Response::default().with_error_code(code).with_producer_epoch(-1)
        })
    }
}

/// Partitions are added atomically, so one denied topic fails the whole request.
impl Authorize for AddPartitionsToTxnRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let response = Self::Response::default();
        if access.version >= add_partitions_to_txn::FIRST_BROKER_VERSION {
            let code = access.denial(ClusterAction, Cluster);
            return AccessDecision::deny_if(code, |code| response.with_error_code(code));
        }
        let topics = &self.v3_and_below_topics;
        let id = &self.v3_and_below_transactional_id;
        if let Some(code) = access.denial(Write, TransactionalId(id)) {
            let results = add_partitions_to_txn::topic_results(topics, |_| code_from_number(code));
            return AccessDecision::Deny(response.with_results_by_topic_v3_and_below(results));
        }
        // Kafka judges partitions, so a topic without any is not denied.
        let topics = &add_partitions_to_txn::dedup_topics(topics);
        let names = topics.iter().map(|topic| topic.name.as_str());
        let denied: HashMap<_, _> =
            names.filter_map(|name| Some((name, access.denial(Write, Topic(name))?))).collect();
        if denied.is_empty() {
            return AccessDecision::allow();
        }
        let image = access.authority.role.image();
        let results = add_partitions_to_txn::topic_results(topics, |partition| {
            if let Some(code) = denied.get(&*partition.topic) {
                return code_from_number(*code);
            }
            add_partitions_to_txn::partition_error(&image, &partition, access.version)
                .unwrap_or(ErrorCode::OperationNotAttempted)
        });
        AccessDecision::Deny(response.with_results_by_topic_v3_and_below(results))
    }
}

impl Authorize for AddOffsetsToTxnRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = access
            .denial(Write, TransactionalId(&self.transactional_id))
            .or_else(|| access.denial(Read, Group(&self.group_id)));
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for EndTxnRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let code = access.denial(Write, TransactionalId(&self.transactional_id));
        AccessDecision::deny_if(code, |code| Self::Response::default().with_error_code(code))
    }
}

impl Authorize for WriteTxnMarkersRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let access = access.unless_allowed_on_cluster(Alter);
        let code = access.and_then(|access| access.denial(ClusterAction, Cluster));
        AccessDecision::deny_if(code, |code| {
            write_txn_markers::to_response(&self.markers, std::iter::repeat(code_from_number(code)))
        })
    }
}

impl Authorize for DescribeTransactionsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        let denied = take_denied(&mut self.transactional_ids, |id| {
            let code = access.denial(Describe, TransactionalId(id))?;
            Some(
                TransactionState::default().with_transactional_id(id.clone()).with_error_code(code),
            )
        });
        AccessDecision::amend(move |response: &mut Self::Response| {
            for state in &mut response.transaction_states {
                state.topics.retain(|topic| access.allows(Describe, Topic(&topic.topic)));
            }
            response.transaction_states.extend(denied);
        })
    }
}

impl Authorize for ListTransactionsRequest {
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
        AccessDecision::amend(move |response: &mut Self::Response| {
            let states = &mut response.transaction_states;
            states.retain(|txn| access.allows(Describe, TransactionalId(&txn.transactional_id)));
        })
    }
}
