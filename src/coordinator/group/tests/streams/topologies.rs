//! Topologies: their internal topics, limits, replacement and description.

use super::*;

/// The topics to create, or else the status or the error, given `t` and `log` with 2 partitions
/// and `u` with 3.
fn outcome(params: StreamsHeartbeatParams) -> String {
    let mut fixture = fixture(2, 0);
    add_topic(&mut fixture, "u", 3);
    match params.validate().map_err(Into::into).and_then(|()| fixture.call(params)) {
        Ok(result) if result.missing_topics.is_empty() => {
            result.statuses[0].status_detail.to_string()
        }
        Ok(result) => {
            let topics = result.missing_topics.iter();
            Vec::from_iter(topics.map(|it| format!("{}:{}", it.name, it.partitions))).join(" ")
        }
        Err(error) => {
            assert!(fixture.log.is_empty() && fixture.soft.watches.is_empty());
            error.to_string()
        }
    }
}

#[test]
fn internal_topics_follow_from_the_sources() {
    #[rustfmt::skip]
    let table = [
        ("t u +c",                      "c:3"),
        ("<s +c | <r >s | u >r",        "c:3 r:3 s:3"),
        ("t >r | <r:5 +c",              "c:5 r:5"),
        ("u >r | t <r = +c",            "c:2 r:2"),
        ("t >r | u >s | <r <s =",       "r:3 s:3"),
        ("t >r | u >s | <r:1 <s =",     "r:1 s:1"),
        ("a b c d e +f",                "Source topics a, b, c and 2 additional topics are missing."),
        ("t u =",                       "same number of partitions: [{t=2, u=3}]"),
        ("u >r | t <r:4 =",             "[4] of repartition topic [r] doesn't match"),
        ("u +log",                      "expected 3, found 2"),
        ("<r >s | <s >r",               "There may be loops"),
        ("<r",                          "never used as a sink"),
        ("+c",                          "No source topics found"),
        ("t +c:1",                      "undefined partition count"),
        ("<r:-1",                       "negative partition count"),
        ("<r:2147483647 | <s:9",        "2147483656 tasks, and the limit is 20000"),
    ];
    for (text, expected) in table {
        let actual = outcome(join_with("a", text));
        assert!(actual.contains(expected), "{text}: {actual}");
    }
}

#[test]
fn a_topology_that_is_too_large_or_inconsistent_is_rejected() {
    assert!(outcome(join_with("a", &"t|".repeat(1_000))).contains("more than 1000 subtopologies"));
    let names = format!("{} ", "n".repeat(200)).repeat(3_000);
    assert!(outcome(join_with("a", &names)).contains("larger than 524288 bytes"));
    let edited = |edit: fn(&mut Subtopology)| {
        let mut params = join_with("a", "t = | u");
        edit(&mut params.topology.as_mut().unwrap().subtopologies[0]);
        outcome(params)
    };
    assert!(edited(|it| it.subtopology_id = "1".into()).contains("defined twice"));
    assert!(edited(|it| it.subtopology_id = "1".repeat(256).into()).contains("longer than 255"));
    assert!(edited(|it| it.copartition_groups[0].source_topics[0] = 1).contains("out of range"));
    assert!(edited(|it| it.copartition_groups[0].source_topics[0] = -1).contains("out of range"));
}

#[test]
fn a_member_returns_soon_for_its_tasks_while_topics_are_being_created() {
    let mut fixture = fixture(2, 0);
    assert_eq!(send(&mut fixture, join_with("a", "u +c")), "2 [] [] !1");
    fixture.advance_ms(30_000);
    assert_eq!(fixture.call(beat("a", 2)).unwrap().heartbeat_interval_ms, 5_000);
    add_topic(&mut fixture, "u", 1);
    let result = fixture.call(beat("a", 2)).unwrap();
    assert_eq!((result.heartbeat_interval_ms, result.missing_topics.len()), (100, 1));
    assert_eq!(describe(&mut fixture).state, "NotReady");
    add_topic(&mut fixture, "c", 1);
    assert_eq!(send(&mut fixture, beat("a", 3)), "4 [0] []");
    assert_eq!(send(&mut fixture, owning("a", 4, &[1], &[])), "invalid");
    fixture.image = Arc::default();
    assert_eq!(send(&mut fixture, beat("a", 4)), "4 [] [] !1");
}

#[test]
fn only_an_empty_group_accepts_a_new_topology_and_it_keeps_its_offsets() {
    let mut fixture = fixture(1, 0);
    send(&mut fixture, join("a"));
    assert_eq!(fixture.commit(commit_as("a", 2, 7)), "ok");
    assert_eq!(send(&mut fixture, join_with("b", "t | log")), "invalid");
    send(&mut fixture, beat("a", -1));
    assert_eq!(send(&mut fixture, join_with("b", "t | log")), "4 [0, 0] []");
    assert_eq!(fixture.offsets(), ["t-0=7"]);
}

#[test]
fn a_description_is_requested_until_it_is_stored_and_again_after_a_failover() {
    let mut fixture = fixture(1, 0);
    assert!(!fixture.call(join("a")).unwrap().is_description_required);
    fixture.config.streams_topology_description_plugin_class = Some(Default::default());
    let is_asked = |it: &mut GroupFixture| it.call(beat("a", 2)).unwrap().is_description_required;
    assert_eq!([is_asked(&mut fixture), is_asked(&mut fixture)], [true, false]);
    fixture.advance_ms(30_000);
    assert!(is_asked(&mut fixture));
    for (id, topology_epoch, expected) in
        [("b", 0, "unknown member"), ("a", 1, "invalid"), ("a", 0, "ok")]
    {
        let (group_id, member_id, description) = ("g".into(), id.into(), Default::default());
        let params = TopologyDescriptionParams { group_id, member_id, topology_epoch, description };
        assert_eq!(fixture.call(params).summary(), expected);
    }
    assert!(describe(&mut fixture).topology_description.is_some());
    fixture.fail_over();
    assert!(is_asked(&mut fixture));
}

#[test]
fn long_ids_leave_room_for_fewer_tasks() {
    let mut params = join_with("a", "<r:1000");
    params.topology.as_mut().unwrap().subtopologies[0].subtopology_id = "1".repeat(200).into();
    assert!(outcome(params).contains("200000 bytes, and the limit is 131072"));
}

#[test]
fn an_empty_group_can_go_back_to_an_earlier_topology_epoch() {
    let mut fixture = fixture(1, 0);
    let mut newer = join_with("a", "t | log");
    newer.topology.as_mut().unwrap().epoch = 1;
    send(&mut fixture, newer);
    send(&mut fixture, beat("a", -1));
    assert_eq!(send(&mut fixture, join("b")), "4 [0] []");
}

#[test]
fn a_member_whose_source_is_missing_gets_as_long_to_wait_as_from_kafka() {
    let result = fixture(2, 0).call(join_with("a", "u +c")).unwrap();
    assert_eq!(result.heartbeat_interval_ms, 5_000);
}
