//! The topics of a streams group, with partial permissions.

use super::groups::start_group_coordinator;
use super::*;
use ottla_protocol::messages::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};
use ottla_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest};

/// Joins the group that is named after its one changelog.
fn join(changelog: &str, replication_factor: i16) -> StreamsGroupHeartbeatRequest {
    let topic = TopicInfo { name: changelog.into(), replication_factor, ..Default::default() };
    let subtopology = Subtopology::default()
        .with_source_topics(vec!["t".into()])
        .with_state_changelog_topics(vec![topic]);
    StreamsGroupHeartbeatRequest {
        group_id: format!("g-{changelog}").into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 10_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

#[test]
fn internal_topics_are_created_with_the_members_rights() {
    with_node(async |node| {
        start_group_coordinator(node).await;
        let reader = DispatchClient::with_rule(node, |it, _| it != AclOperation::Create);
        let creator = DispatchClient::restricted(node);
        #[rustfmt::skip]
        let table = [
            (&reader,  "a", 0, false, "missing: a; Unauthorized to CREATE on topics a."),
            (&creator, "a", 0, true,  "missing: a"),
            (&creator, "b", 9, false, "missing: b; Creation failed: b (Unable to replicate"),
        ];
        for (client, name, factor, is_created, expected) in table {
            let status = client.call_as_node(&join(name, factor)).await.status.unwrap();
            assert!(status.iter().any(|it| it.status_detail.contains(expected)), "{status:?}");
            assert_eq!(node.broker().image().topic(name).is_some(), is_created);
        }
    });
}

#[test]
fn a_streams_group_with_a_hidden_topic_is_neither_joined_nor_described() {
    with_node(async |node| {
        start_group_coordinator(node).await;
        let describe =
            StreamsGroupDescribeRequest::default().with_group_ids(vec!["g-secret".into()]);
        let (admin, client) =
            (DispatchClient::unrestricted(node), DispatchClient::restricted(node));
        for (client, code) in [(admin, 0), (client, TOPIC_DENIED)] {
            assert_eq!(client.call_as_node(&join("secret", 0)).await.error_code, code);
            let group = client.call_as_node(&describe).await.groups.remove(0);
            assert_eq!((group.error_code, group.topology.is_some()), (code, code == 0));
        }
    });
}
