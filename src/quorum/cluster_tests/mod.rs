//! Tests of several members on virtual time, with simulated disks and a transport in memory. This
//! file has the cluster that they use.

mod damage;
mod elections;
mod founding;
mod history;
mod membership;
mod messages;
mod replication;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use uuid::Uuid;

use super::message::Request;
use super::tests::{RecordingSink, append_all, batch, with_bootstrap};
use super::{
    ConnectionEnd, Contact, Founding, MemberConfig, Quorum, QuorumConfig, QuorumError, QuorumInbox,
    QuorumStorage, QuorumTransport, ReplicaKey, TransportFuture, VoterSource, WalWriteMode, codec,
};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Env, Files, Instant, JoinHandle, Net, Random, SimFiles};
use ottla_base::machine::Journal;
use ottla_base::machine::testing::simulated_env;

const DIR: &str = "/data/__ottla_metadata";
const REPLACEMENT_DELAY: Duration = Duration::from_secs(9);

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn address_of(id: i32) -> String {
    format!("node-{id}:9093")
}

fn static_voters(ids: &[i32]) -> VoterSource {
    let contact = |id: &i32| Contact { node_id: Some(*id), address: address_of(*id) };
    VoterSource::Static(ids.iter().map(contact).collect())
}

fn bootstrap_servers(ids: &[i32], auto_join: bool) -> VoterSource {
    let contact = |id: &i32| Contact { node_id: None, address: address_of(*id) };
    VoterSource::Bootstrap { contacts: ids.iter().map(contact).collect(), auto_join }
}

#[derive(Default)]
struct Links {
    listeners: BTreeMap<String, (i32, QuorumInbox)>,
    /// What the first node sends to the second is lost, be it a request or a response.
    cuts: BTreeSet<(i32, i32)>,
    /// Nodes that cannot be called, although their own calls are answered.
    firewalled: BTreeSet<i32>,
    /// The held connections, by the node that they lead to. Each takes whether it was closed in order.
    held: Vec<(i32, oneshot::Sender<bool>)>,
    latency: Duration,
    /// How much longer the requests take that the recipient has to sync.
    sync_time: Duration,
    snapshot_chunks: usize,
    calls: usize,
}

impl Links {
    /// Ends the connections that are held to the node `id`, except across a cut.
    fn end_connections(&mut self, id: i32, is_orderly: bool) {
        let is_heard = !self.cuts.iter().any(|(from, _)| *from == id);
        for (_, end) in self.held.extract_if(.., |(to, _)| *to == id && is_heard) {
            let _ = end.send(is_orderly);
        }
    }
}

struct MemoryTransport {
    links: Arc<Mutex<Links>>,
    id: i32,
    is_running: Arc<AtomicBool>,
    clock: Clock,
}

impl MemoryTransport {
    async fn travel(&self, from: i32, to: i32, delay: Duration) {
        if delay.is_zero() {
            tokio::task::yield_now().await;
        } else {
            self.clock.sleep(delay).await;
        }
        let is_cut = lock(&self.links).cuts.contains(&(from, to));
        if is_cut || !self.is_running.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }

    fn connect(&self, address: &str) -> io::Result<(i32, QuorumInbox)> {
        let links = lock(&self.links);
        let listener = links.listeners.get(address).cloned();
        let listener = listener.filter(|(id, _)| !links.firewalled.contains(id));
        listener.ok_or(ErrorKind::ConnectionRefused.into())
    }

    async fn exchange(&self, address: &str, message: Bytes) -> io::Result<Bytes> {
        let request = codec::decode::<Request>(message.clone()).expect("valid").message.body;
        let (latency, sync_time) = {
            let mut links = lock(&self.links);
            links.calls += 1;
            links.snapshot_chunks += usize::from(matches!(request, Request::Snapshot(_)));
            let syncs =
                matches!(request, Request::Append(_) | Request::Vote { .. } | Request::Snapshot(_));
            (links.latency, links.sync_time * u32::from(syncs))
        };
        let (peer, _) = self.connect(address)?;
        self.travel(self.id, peer, latency + sync_time).await;
        let response = self.connect(address)?.1.handle(message).await.expect("a valid message");
        self.travel(peer, self.id, latency).await;
        Ok(response)
    }
}

impl QuorumTransport for MemoryTransport {
    fn call<'a>(
        &'a self,
        address: &'a str,
        message: Bytes,
        deadline: Instant,
    ) -> TransportFuture<'a, Bytes> {
        Box::pin(async move {
            let result = self.clock.timeout_at(deadline, self.exchange(address, message)).await;
            result.unwrap_or(Err(ErrorKind::TimedOut.into()))
        })
    }

    fn hold<'a>(
        &'a self,
        address: &'a str,
        message: Bytes,
    ) -> TransportFuture<'a, (Bytes, ConnectionEnd)> {
        Box::pin(async move {
            let answer = self.exchange(address, message).await?;
            let ((peer, _), (sender, end)) = (self.connect(address)?, oneshot::channel());
            lock(&self.links).held.push((peer, sender));
            Ok((answer, Box::pin(async { end.await.unwrap_or(false) }) as ConnectionEnd))
        })
    }
}

/// A node's settings and disk, which outlast its runs.
struct TestNode {
    address: String,
    voters: VoterSource,
    founding: Founding,
    write_mode: WalWriteMode,
    timeouts: crate::QuorumTimeouts,
    disk: SimFiles,
    /// These two stand for its `meta.properties`.
    directory_id: Uuid,
    cluster_id: Arc<Mutex<Option<String>>>,
    run: Option<NodeRun>,
}

struct NodeRun {
    startup: JoinHandle<()>,
    quorum: Arc<Mutex<Option<Arc<Quorum>>>>,
    sink: Arc<RecordingSink>,
    is_running: Arc<AtomicBool>,
}

struct TestCluster {
    env: Env,
    links: Arc<Mutex<Links>>,
    nodes: BTreeMap<i32, TestNode>,
    /// The values that have been acknowledged, after the bootstrap records.
    values: Vec<String>,
    /// The fatal errors by node, but for those that a power loss has caused.
    failures: Arc<Mutex<BTreeMap<i32, String>>>,
}

impl TestCluster {
    fn new(seed: u64) -> Self {
        let (links, nodes) = (Arc::default(), BTreeMap::new());
        Self {
            env: simulated_env(seed),
            links,
            nodes,
            values: Vec::new(),
            failures: Arc::default(),
        }
    }

    /// Starts nodes 1 to 3 with `voters`, and waits until all have one acknowledged value.
    async fn of_three(seed: u64, voters: VoterSource) -> Self {
        let mut cluster = Self::new(seed);
        for id in 1..=3 {
            cluster.add(id, voters.clone());
            cluster.start(id);
        }
        cluster.commit().await;
        cluster.converge().await;
        cluster
    }

    async fn of_three_static(seed: u64) -> Self {
        Self::of_three(seed, static_voters(&[1, 2, 3])).await
    }

    /// Adds a node with an empty disk, or wipes the disk of one that is not running.
    fn add(&mut self, id: i32, voters: VoterSource) -> &mut TestNode {
        let node = TestNode {
            address: address_of(id),
            voters,
            founding: Founding::WithContacts,
            write_mode: WalWriteMode::Inline,
            timeouts: Default::default(),
            disk: empty_disk(),
            directory_id: self.env.random.uuid(),
            cluster_id: Arc::default(),
            run: None,
        };
        self.nodes.insert(id, node);
        self.node(id)
    }

    fn node(&mut self, id: i32) -> &mut TestNode {
        self.nodes.get_mut(&id).expect("a node")
    }

    fn start(&mut self, id: i32) {
        let node = &self.nodes[&id];
        let random = Random::seeded(self.env.random.next_u64());
        let (files, net) = (Files::Sim(node.disk.clone()), Net::Sim(Default::default()));
        let env = Env { files, net, random, ..self.env.clone() };
        let sink = Arc::new(RecordingSink::default());
        let storage = QuorumStorage::load(&env.files, Path::new(DIR), sink.clone()).expect("read");
        let is_running = Arc::new(AtomicBool::new(true));
        let (links, clock) = (self.links.clone(), env.clock.clone());
        let directory_id = storage.owner().map_or(node.directory_id, |(_, id)| id);
        let member = MemberConfig {
            dir: DIR.into(),
            key: ReplicaKey { node_id: id, directory_id },
            address: node.address.clone(),
            cluster_id: lock(&node.cluster_id).clone(),
            voters: node.voters.clone(),
            founding: node.founding.clone(),
            replacement_delay: REPLACEMENT_DELAY,
            timeouts: node.timeouts,
            transport: Arc::new(MemoryTransport {
                links,
                id,
                is_running: is_running.clone(),
                clock,
            }),
            inbox: QuorumInbox::default(),
        };
        lock(&self.links).listeners.insert(node.address.clone(), (id, member.inbox.clone()));
        let quorum = Arc::new(Mutex::new(None));
        let (slot, stored_id, write_mode) =
            (quorum.clone(), node.cluster_id.clone(), node.write_mode);
        let (disk, failures) = (node.disk.clone(), self.failures.clone());
        let report = move |error: &QuorumError| {
            lock(&failures).extend(disk.has_power().then(|| (id, error.to_string())));
        };
        let startup = self.env.tasks.spawn_control(async move {
            let mut storage = storage;
            let Ok(discovery) = storage.discover(&member, &env).await.inspect_err(&report) else {
                return;
            };
            let cluster_id = discovery.cluster_id.clone().unwrap_or(format!("cluster of {id}"));
            *lock(&stored_id) = Some(cluster_id.clone());
            let config = QuorumConfig {
                member,
                cluster_id,
                discovery,
                bootstrap_batches: vec![batch(&with_bootstrap(&[]))],
                write_mode,
                log_bytes_max: usize::MAX,
                expects_other_nodes: false,
                on_fatal: Arc::new(report.clone()),
            };
            let opened = Quorum::open(config, storage, env).await;
            *lock(&slot) = opened.inspect_err(report).ok();
        });
        self.node(id).run = Some(NodeRun { startup, quorum, sink, is_running });
    }

    async fn kill(&mut self, id: i32) {
        let run = self.node(id).run.take().expect("running");
        run.is_running.store(false, Ordering::Relaxed);
        run.startup.abort();
        lock(&self.links).listeners.retain(|_, (owner, _)| *owner != id);
        lock(&self.links).end_connections(id, true);
        drop(run);
        // Let its tasks end before its files become stale.
        self.sleep(ms(1)).await;
        self.node(id).disk.kill();
    }

    async fn shut_down(&mut self, id: i32) {
        self.quorum(id).shutdown().await.expect("closed");
        self.kill(id).await;
    }

    fn try_quorum(&self, id: i32) -> Option<Arc<Quorum>> {
        lock(&self.nodes[&id].run.as_ref()?.quorum).clone()
    }

    fn quorum(&self, id: i32) -> Arc<Quorum> {
        self.try_quorum(id).expect("an open quorum")
    }

    fn key(&self, id: i32) -> ReplicaKey {
        self.quorum(id).key()
    }

    fn cluster_id(&self, id: i32) -> Option<String> {
        lock(&self.nodes[&id].cluster_id).clone()
    }

    fn values_of(&self, id: i32) -> Vec<String> {
        self.nodes[&id].run.as_ref().expect("running").sink.values()
    }

    fn others(&self, id: i32) -> Vec<i32> {
        self.nodes.keys().copied().filter(|other| *other != id).collect()
    }

    fn isolate(&self, id: i32) {
        let both_ways = self.others(id).into_iter().flat_map(|other| [(id, other), (other, id)]);
        lock(&self.links).cuts.extend(both_ways);
    }

    fn heal(&self) {
        lock(&self.links).cuts.clear();
    }

    fn now(&self) -> Instant {
        self.env.clock.now()
    }

    async fn sleep(&self, duration: Duration) {
        self.env.clock.sleep(duration).await;
    }

    /// The node that accepts batches at this instant. There must never be two.
    fn leader(&self) -> Option<i32> {
        let leads = |id: &i32| self.try_quorum(*id).is_some_and(|node| node.check_ready().is_ok());
        let leaders: Vec<i32> = self.nodes.keys().copied().filter(leads).collect();
        assert!(leaders.len() <= 1, "{leaders:?} lead at the same time");
        leaders.first().copied()
    }

    /// Waits until `condition` holds, and makes sure all along that at most one node leads.
    async fn wait_until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        let start = self.now();
        while !condition(self) {
            self.leader();
            assert_eq!(self.env.tasks.panicked_count(), 0);
            assert_eq!(*lock(&self.failures), BTreeMap::new());
            let elapsed = self.now() - start;
            assert!(elapsed < Duration::from_secs(60), "waited in vain until {what}");
            self.sleep((elapsed / 100).max(ms(1))).await;
        }
    }

    async fn wait_for_leader(&self) -> i32 {
        self.wait_until("a node leads", |cluster| cluster.leader().is_some()).await;
        self.leader().expect("a leader")
    }

    async fn wait_for_leader_other_than(&self, old: i32) -> i32 {
        self.wait_until("another leads", |cluster| cluster.leader().is_some_and(|id| id != old))
            .await;
        self.leader().expect("a leader")
    }

    /// Commits one more value, and returns the leader.
    async fn commit(&mut self) -> i32 {
        self.commit_value(format!("value {}", self.values.len())).await
    }

    async fn commit_value(&mut self, value: String) -> i32 {
        let leader = self.wait_for_leader().await;
        let (quorum, clock) = (self.quorum(leader), &self.env.clock);
        let append = append_all(&quorum, std::slice::from_ref(&value));
        clock.timeout_at(clock.deadline_in(ms(30_000)), append).await.expect("committed");
        self.values.push(value);
        leader
    }

    /// Waits until every running node has exactly the acknowledged values.
    async fn converge(&self) {
        let expected = with_bootstrap(&self.values);
        let agree = |cluster: &Self| {
            let mut running = cluster.nodes.iter().filter(|(_, node)| node.run.is_some());
            running.all(|(id, _)| cluster.values_of(*id) == expected)
        };
        self.wait_until("all have the acknowledged values", agree).await;
    }

    /// The voters according to the leader, or none if there is no leader or a change is under way.
    fn voters(&self) -> Vec<ReplicaKey> {
        let Some(leader) = self.leader().map(|id| self.quorum(id)) else { return Vec::new() };
        let is_settled = leader.member.membership_turn.try_lock().is_ok();
        leader.describe().voters.iter().map(|voter| voter.key).filter(|_| is_settled).collect()
    }

    /// Waits until the current members with `ids` are the voters.
    async fn wait_for_voters(&self, ids: &[i32]) {
        let are_voters = |cluster: &Self| {
            let keys = ids.iter().map(|id| cluster.try_quorum(*id).map(|node| node.key()));
            keys.eq(cluster.voters().into_iter().map(Some))
        };
        self.wait_until(&format!("{ids:?} are the voters"), are_voters).await;
    }

    fn observer_ids(&self) -> Vec<i32> {
        let observers = self.leader().map(|id| self.quorum(id).describe().observers);
        observers.unwrap_or_default().iter().map(|observer| observer.key.node_id).collect()
    }
}

fn empty_disk() -> SimFiles {
    let disk = SimFiles::default();
    let files = Files::Sim(disk.clone());
    files.create_dir_all(Path::new("/data")).expect("created");
    files.sync_dir(Path::new("/")).expect("synced");
    disk
}
