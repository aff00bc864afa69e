//! Injects each effect into every version of every API, by each field that the API accepts.

use super::*;
use ottla_protocol::api::supported_apis;

/// No handler returns this by itself.
const ERROR: &str = "STALE_CONTROLLER_EPOCH";

fn client_versions() -> impl Iterator<Item = (ApiKey, i16)> {
    let is_login = |key| matches!(key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
    let apis = supported_apis().filter(move |api| api.scope.has_broker() && !is_login(api.key));
    apis.flat_map(|api| (api.min_version..=api.max_version).map(|version| (api.key, version)))
}

fn selections(key: ApiKey) -> [RequestMatch; 5] {
    let all = || RequestMatch::api(key.name());
    let partition = all().topic("t").partition(0);
    [all(), all().topic("t"), partition, all().group("t"), all().transactional_id("t")]
}

/// The generated requests name a group in FindCoordinator, and no valid kind of config resource.
fn is_generated(key: ApiKey, matching: &RequestMatch) -> bool {
    match key {
        // The group `t` is no share group, and that error hides those of its topics.
        ApiKey::AlterShareGroupOffsets | ApiKey::DeleteShareGroupOffsets => {
            matching.topic.is_none()
        }
        ApiKey::FindCoordinator => matching.transactional_id.is_none(),
        _ if key.name().ends_with("Configs") => *matching == RequestMatch::api(key.name()),
        _ => true,
    }
}

#[test]
fn every_error_that_is_accepted_reaches_the_response_and_changes_nothing() {
    with_bench(async |bench| {
        // The error of a whole group would hide that of its topic.
        bench.start_group_coordinator().await;
        assert_eq!(bench.commit("t").await, [0, 0]);
        let metadata_offset = bench.node.broker().image().end_offset;
        // DescribeLogDirs has no place for an error before v3. From v4 on, only nodes add partitions.
        let versions = client_versions().filter(|it| {
            !matches!(it, (ApiKey::DescribeLogDirs, ..3) | (ApiKey::AddPartitionsToTxn, 4..))
                // These need a session, which `share_fetch.rs` opens.
                && !matches!(it.0, ApiKey::ShareFetch | ApiKey::ShareAcknowledge)
        });
        for (key, version) in versions {
            for matching in selections(key).into_iter().filter(|it| is_generated(key, it)) {
                let Ok(rule) = bench.control.inject(&Fault::error(matching.clone(), ERROR)) else {
                    assert_ne!(matching, RequestMatch::api(key.name()));
                    continue;
                };
                let reply = bench.send_any(key, version).await;
                assert!(matches!(reply, Reply::Frame { has_error: true, .. }), "{key} v{version}");
                let entries = bench.entries(JournalQuery::fault(rule.id)).await;
                let errors = entries.iter().flat_map(|it| &it.items).map(|it| it.error.as_deref());
                assert_eq!(Vec::from_iter(errors), [Some(ERROR)], "v{version} {matching:?}");
            }
        }
        assert_eq!(bench.node.broker().image().end_offset, metadata_offset);
    });
}

#[test]
fn every_api_is_disconnected_by_its_own_names_and_by_no_others() {
    with_bench(async |bench| {
        for (key, version) in client_versions() {
            let others = [RequestMatch::default().topic("u"), RequestMatch::default().group("u")];
            for matching in selections(key).into_iter().filter(|it| is_generated(key, it)) {
                others.iter().for_each(|it| _ = bench.inject(Fault::disconnect(it.clone())));
                if let Ok(rule) = bench.control.inject(&Fault::disconnect(matching.clone())) {
                    let reply = bench.send_any(key, version).await;
                    assert!(matches!(reply, Reply::Close(_)), "v{version} {matching:?}");
                    let entries = bench.entries(JournalQuery::fault(rule.id)).await;
                    assert_eq!(entries.len(), 1, "v{version} {matching:?}");
                }
                bench.clear(None);
            }
        }
    });
}

#[test]
fn the_apis_have_the_fields_that_their_requests_name() {
    #[rustfmt::skip]
    let table = [
        // topic, partition, group, transactional id
        (ApiKey::Produce,                "tp-x"),
        (ApiKey::Fetch,                  "tp--"),
        (ApiKey::Metadata,               "t---"),
        (ApiKey::OffsetCommit,           "tpg-"),
        (ApiKey::TxnOffsetCommit,        "tpgx"),
        (ApiKey::FindCoordinator,        "--gx"),
        (ApiKey::JoinGroup,              "--g-"),
        (ApiKey::ConsumerGroupHeartbeat, "--g-"),
        (ApiKey::CreateTopics,           "t---"),
        (ApiKey::DescribeConfigs,        "t-g-"),
        (ApiKey::CreateAcls,             "----"),
        (ApiKey::ListGroups,             "----"),
        (ApiKey::EndTxn,                 "---x"),
    ];
    with_bench(async |bench| {
        for (key, fields) in table {
            let [_, selections @ ..] = selections(key);
            let accepted =
                selections.map(|it| bench.control.inject(&Fault::disconnect(it)).is_ok());
            assert_eq!(Vec::from_iter(fields.chars().map(|it| it != '-')), accepted, "{key}");
        }
    });
}

#[test]
fn an_error_after_the_work_reaches_every_version_that_allows_it() {
    use ApiKey::{CreateTopics, EndTxn, OffsetCommit, Produce};
    with_bench(async |bench| {
        let keys = [Produce, OffsetCommit, EndTxn, CreateTopics];
        for (key, version) in client_versions().filter(|(key, _)| keys.contains(key)) {
            let id = bench.inject(Fault::error(RequestMatch::api(key.name()), ERROR).after_work());
            bench.send_any(key, version).await;
            let entries = bench.entries(JournalQuery::fault(id)).await;
            assert_eq!(entries[0].items[0].error.as_deref(), Some(ERROR), "{key} v{version}");
        }
    });
}
