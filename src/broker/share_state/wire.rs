//! The share coordinator's operations as requests and responses. The five APIs have one shape: a
//! group, its topics, and an entry for each partition.

use crate::group_errors::{ErrorFields, default_error};
use ottla_base::common::TopicId;
use ottla_coordinator::share::StateOperation::{Delete, Initialize, Read, ReadSummary, Write};
use ottla_coordinator::share::{ShareStateError, ShareStateParams, StoredShareState};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use ottla_protocol::peer::PeerRequest;
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState};

type WireResult = Result<StoredShareState, ErrorFields>;

pub trait StateRequest: PeerRequest {
    /// The version that is sent. Later releases must keep serving it.
    const VERSION: i16;

    /// The operations must be of one group, and of this API.
    fn from_operations(operations: Vec<ShareStateParams>) -> Self;

    /// As in Kafka, there are none if the group id or any list is empty.
    fn operations(&self) -> Vec<ShareStateParams>;

    /// `results` are in the order of the request.
    fn to_response(&self, results: &mut dyn Iterator<Item = WireResult>) -> Self::Response;

    /// The results in the order of the response, which is that of the request.
    fn read_response(response: Self::Response) -> Vec<WireResult>;
}

/// Each API has two pairs, whose sides serve both as patterns and as expressions: the operation with
/// the fields of a request's partition, and a stored state with the fields of a result.
macro_rules! state_requests {
    ($(
        $module:ident::{$request:ident, $topic:ident, $response:ident, $topic_result:ident} v $version:literal
        [$($operation:tt)*] = { $($field:ident),* }
        $($($stored:ident).+ = $result_field:ident),*;
    )*) => {$(
        impl StateRequest for $module::$request {
            const VERSION: i16 = $version;

            fn from_operations(operations: Vec<ShareStateParams>) -> Self {
                let mut request = Self::default();
                for ShareStateParams { key, operation } in operations {
                    let $($operation)* = operation else { continue };
                    let mut _entry = $module::PartitionData::default().with_partition(key.partition);
                    $(_entry.$field = $field;)*
                    request.group_id = key.group_id;
                    let topic_id = key.topic_id.0;
                    match request.topics.last_mut() {
                        Some(topic) if topic.topic_id == topic_id => topic.partitions.push(_entry),
                        _ => request.topics.push($module::$topic { topic_id, partitions: vec![_entry] }),
                    }
                }
                request
            }

            fn operations(&self) -> Vec<ShareStateParams> {
                let mut operations = Vec::new();
                for topic in &self.topics {
                    if self.group_id.is_empty() || topic.partitions.is_empty() {
                        return Vec::new();
                    }
                    for $module::PartitionData { partition, $($field,)* .. } in topic.partitions.clone() {
                        let (group_id, topic_id) = (self.group_id.clone(), TopicId(topic.topic_id));
                        let key = SharePartitionKey { group_id, topic_id, partition };
                        operations.push(ShareStateParams { key, operation: $($operation)* });
                    }
                }
                operations
            }

            fn to_response(&self, results: &mut dyn Iterator<Item = WireResult>) -> Self::Response {
                let topics = self.topics.iter().map(|topic| {
                    let partitions = topic.partitions.iter().zip(&mut *results).map(|(sent, result)| {
                        let mut entry = $module::PartitionResult::default().with_partition(sent.partition);
                        match result {
                            Ok(_stored) => { $(entry.$result_field = _stored.$($stored).+;)* }
                            Err(fields) => (entry.error_code, entry.error_message) = fields,
                        }
                        entry
                    });
                    $module::$topic_result { topic_id: topic.topic_id, partitions: partitions.collect() }
                });
                $module::$response { results: topics.collect() }
            }

            fn read_response(response: Self::Response) -> Vec<WireResult> {
                let entries = response.results.into_iter().flat_map(|topic| topic.partitions);
                Vec::from_iter(entries.map(|entry| {
                    let mut _stored = StoredShareState::default();
                    $(_stored.$($stored).+ = entry.$result_field;)*
                    if entry.error_code == 0 { Ok(_stored) } else { Err((entry.error_code, entry.error_message)) }
                }))
            }
        }
    )*};
}

state_requests! {
    initialize::{InitializeShareGroupStateRequest, InitializeStateData, InitializeShareGroupStateResponse, InitializeStateResult} v 0
    [Initialize { state_epoch, start_offset, keeps_state }] = { state_epoch, start_offset, keeps_state };

    read::{ReadShareGroupStateRequest, ReadStateData, ReadShareGroupStateResponse, ReadStateResult} v 0
    [Read { leader_epoch }] = { leader_epoch }
    state.state_epoch = state_epoch, state.start_offset = start_offset, state.batches = state_batches;

    write::{WriteShareGroupStateRequest, WriteStateData, WriteShareGroupStateResponse, WriteStateResult} v 1
    [Write { leader_epoch, change: ShareState { state_epoch, start_offset, delivery_complete_count, batches: state_batches } }]
        = { leader_epoch, state_epoch, start_offset, delivery_complete_count, state_batches };

    delete::{DeleteShareGroupStateRequest, DeleteStateData, DeleteShareGroupStateResponse, DeleteStateResult} v 0
    [Delete] = {};

    summary::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData, ReadShareGroupStateSummaryResponse, ReadStateSummaryResult} v 1
    [ReadSummary] = {}
    leader_epoch = leader_epoch, state.state_epoch = state_epoch, state.start_offset = start_offset,
    state.delivery_complete_count = delivery_complete_count;
}

pub fn state_error(error: ShareStateError) -> ErrorFields {
    let with_text = |code: ErrorCode| (code as i16, Some(error.to_string().into()));
    let code = match error {
        ShareStateError::InvalidRequest(_) => return with_text(ErrorCode::InvalidRequest),
        ShareStateError::TooLarge => return with_text(ErrorCode::UnknownServerError),
        ShareStateError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        ShareStateError::FencedStateEpoch => ErrorCode::FencedStateEpoch,
        ShareStateError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        ShareStateError::Loading => ErrorCode::CoordinatorLoadInProgress,
        ShareStateError::NotCoordinator => ErrorCode::NotCoordinator,
        ShareStateError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
    };
    default_error(code as i16)
}

/// Reads the code of another broker. Returns `None` for one that an operator has to look into.
pub fn parse_state_error(code: i16) -> Option<ShareStateError> {
    Some(match ErrorCode::try_from(code).ok()? {
        ErrorCode::InvalidRequest => {
            ShareStateError::InvalidRequest("The share partition is not initialized.")
        }
        ErrorCode::FencedLeaderEpoch => ShareStateError::FencedLeaderEpoch,
        ErrorCode::FencedStateEpoch => ShareStateError::FencedStateEpoch,
        ErrorCode::UnknownTopicOrPartition => ShareStateError::UnknownPartition,
        ErrorCode::CoordinatorLoadInProgress => ShareStateError::Loading,
        ErrorCode::NotCoordinator => ShareStateError::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable => ShareStateError::NotAvailable,
        _ => return None,
    })
}
