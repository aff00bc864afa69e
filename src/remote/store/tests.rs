//! What every store promises.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{FutureExt, TryStreamExt};

use super::directory::DirectoryStore;
use super::*;
use ottla_base::env::{Env, Files};

async fn check_contract(store: &dyn Store) {
    let put = |number: u8, only| store.put("a/b/c", vec![vec![number; 150_000].into(); 5], only);
    assert!(store.get("a/b/c").await.unwrap().is_none());
    let first = Precondition::Unchanged(put(9, Precondition::Absent).await.unwrap());
    assert_eq!(put(8, Precondition::Absent).await, Err(StoreError::Conflict));

    let swaps = join_all((0..4).map(|number| put(number, first.clone()))).await;
    assert_eq!(swaps.iter().filter(|it| **it == Err(StoreError::Conflict)).count(), 3);
    let Object { tag, body } = store.get("a/b/c").await.unwrap().unwrap();
    let winner = swaps.iter().position(|it| it.as_ref() == Ok(&tag)).unwrap();
    let parts: Vec<Bytes> = body.try_collect().await.unwrap();
    assert!(parts.concat() == vec![winner as u8; 750_000]);

    store.put("a/d", vec![Bytes::new()], Precondition::None).await.unwrap();
    assert_eq!(store.list("a/").await.unwrap(), ["b/", "d"]);
    store.delete(vec!["a/b/c".into(), "a/d".into(), "no/key".into()]).await.unwrap();
    assert_eq!(put(7, Precondition::Unchanged(tag)).await, Err(StoreError::Conflict));
    assert!(store.list("/").await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_directory_keeps_the_contract_once_somebody_else_has_created_it() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("root");
    for env in [Env::simulated(0), Env { files: Files::Unsynced, ..Env::simulated(0) }] {
        let store = DirectoryStore::new(root.clone(), &env);
        store.put("a/b", Vec::new(), Precondition::None).await.unwrap_err();
        let error = store.get("a/b").await.err().unwrap();
        assert!(matches!(error, StoreError::Unavailable(text) if text.contains("does not exist")));
        env.files.create_dir_all(&root).unwrap();
        check_contract(&store).await;
        assert!(env.files.list(&root.join(".drafts")).unwrap().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn the_simulated_store_keeps_the_contract_and_a_late_write_outlives_its_caller() {
    let env = Env::simulated(0);
    let store = SimStore::new(env.clock.clone(), env.random.clone());
    check_contract(&store).await;
    assert_eq!(store.counts().gets, 2);
    let lateness_max = Duration::from_secs(3600);
    store.set_faults(StoreFaults { late_percent: 100, lateness_max, ..StoreFaults::default() });
    _ = store.put("late", Vec::new(), Precondition::None).now_or_never();
    assert!(store.objects().is_empty());
    env.clock.sleep(lateness_max).await;
    assert!(store.with_objects(|objects| objects.contains_key("late")));
}
