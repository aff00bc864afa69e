//! The producer ids that a broker hands out, across blocks and restarts.

use super::Node;
use super::testing::TestHost;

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
    assert_eq!(host.start(&[], allocate, true).unwrap(), (0..1_001).collect::<Vec<_>>());
    assert_eq!(host.start(&[], allocate, true).unwrap()[0], 2_000, "a restart starts a new block");
}
