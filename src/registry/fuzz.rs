//! The fuzz target for requests and records.

use bytes::Bytes;

use crate::record::RegistryRecord;
use crate::state::State;
use crate::{Limits, RegistryRequest, api};
use ottla_base::machine::{JournalRecord, Position, Record};

/// Each line is a record, `KEY => VALUE`, or a request, `METHOD TARGET BODY`. Whatever a request
/// writes must be readable.
pub fn history(input: &[u8]) {
    let (mut state, limits) = (
        State::default(),
        Limits {
            cluster_id: "id".into(),
            list_bytes_max: 1 << 16,
            state_bytes_max: 16 << 20,
            headroom: Default::default(),
            node_count: 1,
            saved_highest_id: std::sync::Arc::new(|_| 0),
        },
    );
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    for (line, position) in String::from_utf8_lossy(input).lines().zip((0..).map(Position)) {
        if let Some((key, value)) = line.split_once(" => ") {
            let record = JournalRecord { key: Some(bytes(key)), value: Some(bytes(value)) };
            RegistryRecord::decode(&record)
                .iter()
                .flatten()
                .for_each(|record| state.apply(record, position));
        } else if let [method, target, body] = Vec::from_iter(line.splitn(3, ' '))[..]
            && let Ok(request) = RegistryRequest::parse(method, target, bytes(body))
            && let Ok(api::Evaluation::Complete(outcome)) =
                api::evaluate(&state, &request, &limits, api::Lane::Small)
        {
            for record in outcome.records {
                let read = RegistryRecord::decode(&record.bytes).ok().flatten();
                assert_eq!(read.map(|it| it.key), Some(record.key.clone()));
                state.apply(&record, position);
            }
        }
    }
}
