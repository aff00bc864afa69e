//! The producer ids that a broker hands out, across blocks and restarts.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::testing::{Ending, TestHost};
use ottla_node::Node;

#[test]
fn producer_ids_are_never_reused() {
    let allocate = async |node: &Node| {
        let mut ids = Vec::new();
        for _ in 0..1_001 {
            ids.push(node.broker().producer_ids.allocate().await.unwrap().0);
        }
        ids
    };
    let mut host = TestHost::new();
    assert_eq!(host.start(&[], allocate, Ending::Kill).unwrap(), (0..1_001).collect::<Vec<_>>());
    assert_eq!(
        host.start(&[], allocate, Ending::Kill).unwrap()[0],
        2_000,
        "a restart starts a new block"
    );
}

#[test]
fn a_transactional_producer_is_served_before_any_find_coordinator_request() {
    // InitProducerId v0 for the id "x", with a timeout of 4096 ms.
    let request = b"\0\0\0\x11\0\x16\0\0\0\0\0\x01\xff\xff\0\x01x\0\0\x10\0";
    let error_code = async |node: &Node| {
        let mut stream = node.context().env.net.connect("127.0.0.1:9092").await.unwrap();
        stream.write_all(request).await.unwrap();
        // The length, the correlation id and the throttle time come first.
        stream.read_exact(&mut [0; 12]).await.unwrap();
        stream.read_i16().await.unwrap()
    };
    assert_eq!(TestHost::new().start(&[("log.dirs", "/a")], error_code, Ending::Shutdown), Ok(0));
}
