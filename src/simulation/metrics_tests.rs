//! The metrics that only a whole node has.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::testing::{Ending, TestHost};
use ottla_node::Node;

fn assert_metric(node: &Node, end: &str) {
    assert!(node.broker().metrics.render().contains(&format!("_{end}\n")), "{end}");
}

#[test]
fn cordoned_directories_are_named_and_counted() {
    let scenario = async |node: &Node| {
        assert_metric(node, "cordonedlogdirectorycount 2");
        for (path, value) in [("/a", 1), ("/b", 0), ("/c", 1)] {
            assert_metric(node, &format!("logdirectorycordoned{{logDirectory={path:?}}} {value}"));
        }
    };
    let settings = [("log.dirs", "/a,/b,/c"), ("cordoned.log.dirs", "/c,/a")];
    TestHost::new().start(&settings, scenario, Ending::Shutdown).unwrap();
}

#[test]
fn produce_errors_are_counted_with_acks_0() {
    let scenario = async |node: &Node| {
        for (topic, error) in [(b"t", "INVALID_RECORD"), (b"u", "UNKNOWN_TOPIC_OR_PARTITION")] {
            // Produce v3 with acks=0 and no records for partition 0.
            let head = b"\0\0\0\x25\0\0\0\x03\0\0\0\0\0\0\xff\xff\0\0\0\0\0\0\0\0\0\x01\0\x01";
            let frame = [&head[..], topic, &[0, 0, 0, 1], &[0; 8]].concat();
            let mut stream = node.context().env.net.connect("127.0.0.1:9092").await.unwrap();
            stream.write_all(&frame).await.unwrap();
            assert!(stream.read_u8().await.is_err(), "the connection is closed");
            assert_metric(node, &format!(r#"errors_total{{error="{error}",request="Produce"}} 1"#));
        }
    };
    TestHost::new().start(&[("log.dirs", "/a")], scenario, Ending::Shutdown).unwrap();
}
