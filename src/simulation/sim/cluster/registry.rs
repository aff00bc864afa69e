//! The schema registry among the faults: no id is given to two schemas, and none that was answered
//! is ever denied, by any broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::ClusterClient;
use super::hosts::SimCluster;
use super::topology::{Topology, ip};
use crate::sim::cluster::invariants::Rewind;
use ottla_base::common::lock;
use ottla_base::env::JoinHandle;
use ottla_metadata::SCHEMAS_TOPIC;

pub const SETTINGS: [(&str, &str); 2] =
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
        let has_lost = self.client.observer.lock().records.has_topic_lost(SCHEMAS_TOPIC);
        let is_gone = (is_deleted || has_lost) && answer["error_code"] == 40403;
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

#[derive(Default)]
pub struct Registry {
    model: RegistryModel,
    users: Vec<JoinHandle<()>>,
}

impl Registry {
    fn user(&self, cluster: &SimCluster) -> RegistryUser {
        RegistryUser { client: cluster.client(), model: self.model.clone() }
    }

    pub fn start(&mut self, cluster: &SimCluster) {
        self.users =
            (0..2).map(|_| cluster.client_env.tasks.spawn_data(self.user(cluster).run())).collect();
    }

    /// Asserts that a cluster without faults has all schemas, once the workload is over.
    pub async fn verify(&mut self, cluster: &SimCluster) {
        for user in self.users.drain(..) {
            user.await.expect("finished");
        }
        let verifier = self.user(cluster);
        // The leadership may be on its way back to the preferred replica.
        let is_registered =
            verifier.register().await.is_some() || verifier.register().await.is_some();
        assert!(is_registered, "a healed cluster does not register");
        let ids = Vec::from_iter(lock(&self.model).keys().copied());
        for id in ids {
            verifier.read_back(id).await.expect("a healed cluster answers");
        }
        if cluster.observer().records.has_topic_lost(SCHEMAS_TOPIC) {
            lock(&self.model).values_mut().for_each(|(_, is_deleted)| *is_deleted = true);
        }
    }
}

#[test]
#[should_panic(expected = "the registry has lost the id")]
fn a_planted_loss_of_schemas_is_found() {
    SimCluster::run(
        2,
        Topology { settings: SETTINGS.to_vec(), ..Topology::new(&[1], &[2]) },
        async |cluster| {
            cluster.start_complete().await;
            let mut registry = Registry::default();
            registry.verify(cluster).await;
            registry.verify(cluster).await;
            cluster.excuse_rewind(Rewind::Records);
            cluster.kill(&[2]).await;
            let segment = format!("{}/_schemas-0/00000000000000000000.log", super::super::DATA_DIR);
            let files = ottla_base::env::Files::Sim(cluster.disk(2).clone());
            files.write(segment.as_ref(), &[]).expect("emptied");
            cluster.start_complete().await;
            registry.verify(cluster).await;
        },
    );
}
