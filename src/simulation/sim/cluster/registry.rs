//! The schema registry among the faults: no id is given to two schemas, and none that was answered
//! is ever denied, by any broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::ClusterClient;
use super::faults;
use super::hosts::SimCluster;
use super::topology::{Topology, ip};
use ottla_base::common::lock;
use ottla_base::env::{Random, seeds};

const SEED_COUNT: u64 = 22;
const SETTINGS: [(&str, &str); 2] =
    [("ottla.registry", "true"), ("ottla.registry.host", "0.0.0.0")];
const PATIENCE: Duration = Duration::from_secs(6);

/// The text of each id that was answered, and whether its deletion was asked for.
type RegistryModel = Arc<Mutex<BTreeMap<i64, (String, bool)>>>;

struct RegistryUser {
    client: ClusterClient,
    model: RegistryModel,
}

impl RegistryUser {
    /// Asks any broker once. Returns `None` without an answer, or if that says to try again.
    async fn call(&self, request: &str, body: &str) -> Option<Value> {
        let ClusterClient { env, brokers, .. } = &self.client;
        let address = format!("{}:8081", ip(brokers[self.client.below(brokers.len())]));
        let request = format!("{request} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let exchange = async {
            let (mut stream, mut response) = (env.net.connect(&address).await.ok()?, String::new());
            stream.write_all(request.as_bytes()).await.ok()?;
            stream.read_to_string(&mut response).await.ok()?;
            response.split_once("\r\n\r\n")?.1.parse::<Value>().ok()
        };
        let answer = env.clock.timeout_at(env.clock.deadline_in(PATIENCE), exchange).await??;
        tracing::debug!(address, %answer, "response");
        answer["error_code"].as_i64().is_none_or(|code| code < 50_000).then_some(answer)
    }

    async fn register(&self) -> Option<()> {
        let number = self.client.model().next_value();
        let text = format!(r#"{{"type":"fixed","name":"F","size":{number}}}"#);
        let body = json!({ "schema": text }).to_string();
        let answer = self.call(&format!("POST /subjects/{number}/versions"), &body).await?;
        let id = answer["id"].as_i64().unwrap_or_else(|| panic!("refused: {answer}"));
        let is_deleted = self.client.below(5) == 0;
        let earlier = lock(&self.model).insert(id, (text, is_deleted));
        assert_eq!(earlier, None, "the registry has lost the id {id}, and given it out again");
        for is_permanent in [false, true].into_iter().filter(|_| is_deleted) {
            self.call(&format!("DELETE /subjects/{number}?permanent={is_permanent}"), "").await?;
        }
        Some(())
    }

    async fn read_back(&self, id: i64) -> Option<()> {
        let (text, is_deleted) = lock(&self.model).get(&id)?.clone();
        let answer = self.call(&format!("GET /schemas/ids/{id}"), "").await?;
        let is_gone = is_deleted && answer["error_code"] == 40403;
        assert!(is_gone || answer["schema"] == text, "the registry has lost the id {id}: {answer}");
        Some(())
    }

    async fn run(self) {
        while self.client.think().await {
            self.register().await;
            let newest = lock(&self.model).keys().next_back().copied();
            self.read_back(newest.unwrap_or_default()).await;
        }
    }
}

fn run_registry(seed: u64, topology: Topology, disturb: impl AsyncFnOnce(&mut SimCluster)) {
    SimCluster::run(seed, Topology { settings: SETTINGS.to_vec(), ..topology }, async |cluster| {
        cluster.start_complete().await;
        let model = RegistryModel::default();
        let user = || RegistryUser { client: cluster.client(), model: model.clone() };
        let (verifier, users) =
            (user(), [(); 3].map(|()| cluster.client_env.tasks.spawn_data(user().run())));
        cluster.clock.sleep(Duration::from_secs(seed % 3)).await;
        disturb(cluster).await;
        cluster.heal().await;
        cluster.verify_recovery().await;
        cluster.model().is_workload_over = true;
        for user in users {
            user.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        }
        verifier.register().await.expect("a healed cluster registers");
        let ids = Vec::from_iter(lock(&model).keys().copied());
        for id in ids {
            verifier.read_back(id).await.expect("a healed cluster answers");
        }
    });
}

fn run_seed(seed: u64) {
    let random = Random::seeded(seed);
    let topology = Topology::pick(&random);
    run_registry(random.next_u64(), topology, async |cluster| {
        _ = faults::inject_series(cluster).await
    });
}

#[test]
#[should_panic(expected = "the registry has lost the id")]
fn a_planted_loss_of_schemas_is_found() {
    run_registry(2, Topology::new(&[1], &[2]), async |cluster| {
        cluster.excuse_lost_records();
        cluster.kill(&[2]).await;
        let segment = format!("{}/_schemas-0/00000000000000000000.log", super::super::DATA_DIR);
        let files = ottla_base::env::Files::Sim(cluster.disk(2).clone());
        files.write(segment.as_ref(), &[]).expect("emptied");
    });
}

#[test]
fn a_registry_keeps_its_ids_through_faults() {
    seeds::run_each(0..SEED_COUNT / u64::from(seeds::stride()), run_seed).for_each(drop);
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_registries() {
    seeds::run_each(seeds::from_env(), run_seed).for_each(drop);
}
