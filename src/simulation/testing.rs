//! A simulated machine on which tests start, stop and kill a whole node. Its disk survives
//! restarts.

use std::time::Duration;

use ottla_base::common::VerificationGuard;
use ottla_base::env::{Clock, Env, Files, Net, Random, SimFiles, SimNet, Tasks};
use ottla_node::Node;
pub use ottla_node::testing::{Settings, node_options};
use ottla_protocol::batch::BatchBuilder;
use ottla_replica::{PartitionAppend, ProduceParams, ProduceResult};

pub const NOW_MS: i64 = 1_700_000_000_000;

/// What happens to a node after its scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Shutdown,
    Kill,
}

#[derive(Clone)]
pub struct TestHost {
    pub disk: SimFiles,
    pub files: Files,
    start_count: u64,
    /// The topic that each startup creates, in the syntax of `--topic`.
    pub topic: &'static str,
}

impl TestHost {
    pub fn new() -> Self {
        let disk = SimFiles::default();
        Self { files: Files::Sim(disk.clone()), disk, start_count: 0, topic: "t:4" }
    }

    /// Starts a node, runs `scenario` on it, and shuts it down or kills it. Returns the scenario's
    /// result or the startup error.
    pub fn start<T>(
        &mut self,
        settings: Settings<'_>,
        scenario: impl AsyncFnOnce(&Node) -> T,
        ending: Ending,
    ) -> Result<T, String> {
        self.start_count += 1;
        let random = Random::seeded(self.start_count);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().expect("a runtime");
        let disk = self.disk.clone();
        let result = runtime.block_on(async {
            let env = Env {
                clock: Clock::simulated(NOW_MS),
                files: self.files.clone(),
                net: Net::Sim(SimNet::default()),
                tasks: Tasks::simulated(Random::seeded(random.next_u64())),
                random,
            };
            let run = async {
                let node = Node::start(node_options(settings, self.topic), env).await;
                let node = node.map_err(|error| error.to_string())?;
                let result = scenario(&node).await;
                if ending == Ending::Shutdown {
                    node.shut_down(Duration::from_secs(5)).await.expect("stopped in order");
                }
                Ok(result)
            };
            tokio::select! {
                biased;
                () = disk.power_lost() => Err("the power has gone".to_owned()),
                result = run => result,
            }
        });
        drop(runtime);
        self.disk.kill();
        result
    }

    pub fn startup_error(&mut self, settings: Settings<'_>) -> String {
        let result = self.start(settings, async |_| (), Ending::Shutdown).err();
        result.unwrap_or_else(|| panic!("startup should have failed: {settings:?}"))
    }
}

pub async fn produce(node: &Node, partition: i32, count: usize) {
    if count == 0 {
        return;
    }
    let mut batch = BatchBuilder::new(0);
    (0..count).for_each(|_| batch.push(NOW_MS, None, Some(b"value"), &[]));
    let topic = node.broker().replicas.topics.by_name("t").expect("there");
    let records = batch.build();
    let append = PartitionAppend {
        topic: Ok(topic),
        partition,
        records,
        verification_guard: VerificationGuard::NotRequired,
    };
    let params = ProduceParams {
        acks: -1,
        timeout: Duration::from_secs(5),
        version: 9,
        internal_topics_allowed: false,
        partitions: vec![append],
        heavy_check_time: None,
    };
    let outcomes = match node.broker().replicas.writer.produce(params).await {
        ProduceResult::Complete(outcomes) => outcomes,
        ProduceResult::Delayed(wait) => wait.wait().await,
    };
    outcomes.into_iter().for_each(|outcome| outcome.result.expect("written"));
}
