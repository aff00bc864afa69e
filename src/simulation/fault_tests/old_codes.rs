//! What old clients are told of a disk's errors.

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use super::*;
use ottla_base::env::{FileOp, Files};

const EIO: i32 = 5;
const ENOMEM: i32 = 12;
const STORAGE_ERROR: i16 = ErrorCode::KafkaStorageError as i16;

async fn produce_with_fault(bench: &Bench<'_>, errno: i32, version: i16) -> i16 {
    assert_eq!(bench.produce().await, 0);
    // Background work must not use up the fault.
    bench.clock.sleep(SECOND).await;
    let Files::Sim(disk) = &bench.node.broker().env.files else { panic!("simulated") };
    disk.inject_fault(FileOp::Write, 0, errno);
    let request = bench.produce_request(&[0], two_records(BatchBuilder::new(0)));
    bench.client.call(&request, version).await.responses[0].partition_responses[0].error_code
}

#[test]
fn a_shortage_is_an_error_that_the_producer_knows() {
    with_bench(async |bench| {
        assert_eq!(produce_with_fault(&bench, ENOMEM, 3).await, NOT_LEADER);
        assert_eq!(produce_with_fault(&bench, ENOMEM, 4).await, STORAGE_ERROR);
    });
}

#[test]
fn an_offline_partition_is_an_error_that_the_consumer_knows() {
    with_settings(&[("log.dirs", "/a,/b"), ("metadata.log.dir", "/m")], async |bench| {
        assert_eq!(produce_with_fault(&bench, EIO, 4).await, STORAGE_ERROR);
        let topic = FetchTopic::default()
            .with_topic(TopicName("t".into()))
            .with_partitions(vec![FetchPartition::default()]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        for (version, code) in [(5, NOT_LEADER), (6, STORAGE_ERROR)] {
            let response = bench.client.call(&request, version).await;
            assert_eq!(response.responses[0].partitions[0].error_code, code, "v{version}");
        }
    });
}
