//! Each role reports its own metrics.

use super::*;

impl TestCluster {
    /// The value of the one series whose name and labels end in `end`.
    pub(super) fn metric(&self, node: i32, end: &str) -> Option<i64> {
        let page = self.nodes[&node].context().metrics.render();
        let series = page.lines().filter(|line| !line.starts_with('#'));
        let mut values = series.filter_map(|line| line.split_once(&format!("{end} ")));
        let value = values.next().map(|(_, value)| value.parse().unwrap());
        assert_eq!(values.next(), None, "{end}");
        value
    }
}

#[tokio::test(start_paused = true)]
async fn the_controller_reports_the_cluster_and_a_broker_reports_what_it_follows() {
    let cluster = TestCluster::start().await;
    cluster.create_topic("t", &[2, 3, 4]).await;
    cluster.set_unplugged(4, true);
    cluster.clock.sleep(SESSION_END).await;
    let end_offset =
        cluster.nodes[&CONTROLLER].controller_apis().committed_metadata.image().end_offset;
    #[rustfmt::skip] // columns
    let table = [
        // series                                              controller        broker
        ("_activecontrollercount",                             Some(1),          None),
        ("_activebrokercount",                                 Some(2),          None),
        ("_fencedbrokercount",                                 Some(1),          None),
        ("_brokerregistrationstate{broker=\"4\"}",             Some(10),         None),
        ("_timedoutbrokerheartbeatcount",                      Some(1),          None),
        ("_offlinepartitionscount",                            Some(1),          None),
        ("_number_of_voters",                                  Some(1),          None),
        ("_current_state{state=\"leader\"}",                   Some(1),          None),
        ("_current_state{state=\"observer\"}",                 None,             Some(1)),
        ("_current_leader",                                    Some(1),          Some(1)),
        ("_currentmetadataversion",                            Some(33),         Some(33)),
        ("_raft_metrics_high_watermark",                       Some(end_offset), Some(end_offset)),
        ("_broker_metadata_metrics_last_applied_record_offset", None,            Some(end_offset - 1)),
        ("_brokerstate",                                       None,             Some(3)),
    ];
    for (series, on_controller, on_broker) in table {
        let values = [CONTROLLER, 2].map(|node| cluster.metric(node, series));
        assert_eq!(values, [on_controller, on_broker], "{series}");
    }
}
