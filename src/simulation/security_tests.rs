//! Tests of three combined nodes whose connections are encrypted and authenticated.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;

use super::testing::{NOW_MS, node_options};
use ottla_base::common::BrokerId;
use ottla_base::env::{Clock, Env, Files, Net, Random, SimFiles, SimNetwork, Tasks};
use ottla_base::machine::Record;
use ottla_metadata::credential_record;
use ottla_net::{PeerError, PeerPool, PeerPurpose};
use ottla_node::Node;
use ottla_node::NodeOptions;
use ottla_node::testing::NodeSecurity;
use ottla_protocol::batch::BatchBuilder;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, CreateTopicsRequest,
    DescribeUserScramCredentialsRequest, ProduceRequest,
};
use ottla_protocol::peer::PeerRequest;
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};
use ottla_protocol::text::wire_str;
use ottla_security::acl::{Permission, ResourceType};
use ottla_security::sasl::{ScramCredential, ScramMechanism};
use ottla_security::{AclOperation, tls};

const IDS: [i32; 3] = [1, 2, 3];
/// The host of the clients, and of a broker without a controller.
const CLIENT: i32 = 9;
const PATIENCE: Duration = Duration::from_secs(30);
const STORES: [&str; 2] = ["/tls/ca.pem", "/tls/server.pem"];
/// The listeners with their ports. `SECURE` and `QUORUM` use SASL_SSL.
const PORTS: [(&str, u16); 4] = [("OPEN", 9092), ("OLD", 9093), ("SECURE", 9094), ("QUORUM", 9095)];

/// The part of the settings that a rolling restart changes.
#[derive(Clone, Copy)]
struct Stage {
    /// The first is the inter-broker listener.
    brokers: &'static [&'static str],
    controllers: &'static [&'static str],
    has_authorizer: bool,
}

const SECURED: Stage =
    Stage { brokers: &["SECURE"], controllers: &["QUORUM"], has_authorizer: true };

fn ip(id: i32) -> IpAddr {
    [10, 0, 0, id as u8].into()
}

fn address(id: i32, listener: &str) -> String {
    format!("{}:{}", ip(id), PORTS.iter().find(|(name, _)| *name == listener).unwrap().1)
}

impl Stage {
    fn options(self, id: i32, user: &str, password: &str) -> NodeOptions {
        let (roles, own_controllers) = match id {
            CLIENT => ("broker", &[][..]),
            _ => ("broker,controller", self.controllers),
        };
        let listeners = self.brokers.iter().chain(own_controllers);
        let listeners: Vec<_> = listeners.map(|it| format!("{it}://{}", address(id, it))).collect();
        let (listeners, id) = (listeners.join(","), id.to_string());
        let contacts = IDS.map(|id| address(id, self.controllers[0])).join(",");
        let controllers = self.controllers.join(",");
        let login = format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{user}\" password=\"{password}\";"
        );
        let protocols = "OPEN:PLAINTEXT,OLD:PLAINTEXT,SECURE:SASL_SSL,QUORUM:SASL_SSL";
        let mut settings = vec![
            ("node.id", &*id),
            ("process.roles", roles),
            ("log.dirs", "/data"),
            ("listeners", &listeners),
            ("listener.security.protocol.map", protocols),
            ("inter.broker.listener.name", self.brokers[0]),
            ("controller.listener.names", &controllers),
            ("controller.quorum.bootstrap.servers", &contacts),
            ("ssl.keystore.type", "PEM"),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", STORES[0]),
            ("ssl.keystore.location", STORES[1]),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
            ("sasl.mechanism.controller.protocol", "SCRAM-SHA-256"),
            ("listener.name.secure.scram-sha-256.sasl.jaas.config", &login),
            ("listener.name.quorum.scram-sha-256.sasl.jaas.config", &login),
            // Every connection between nodes is replaced several times.
            ("connections.max.reauth.ms", "4000"),
        ];
        if self.has_authorizer {
            let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            settings.extend([("authorizer.class.name", class), ("super.users", "User:node")]);
        }
        NodeOptions { topics: Vec::new(), ..node_options(&settings, "unused") }
    }
}

struct TestCluster {
    network: SimNetwork,
    clock: Clock,
    disks: BTreeMap<i32, SimFiles>,
    nodes: BTreeMap<i32, Node>,
}

/// What `storage format --add-scram` writes for the users `node` and `alice`.
fn bootstrap_checkpoint() -> Vec<u8> {
    let version = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 27 };
    let mechanism = ScramMechanism::Sha256;
    let credential = ScramCredential::from_password(mechanism, "secret", b"salt".to_vec(), 4096);
    let users = ["node", "alice"].map(|name| credential_record(name, mechanism, &credential));
    let mut batch = BatchBuilder::new(0);
    for record in std::iter::once(MetadataRecord::from(version)).chain(users) {
        batch.push(NOW_MS, None, Record::encode(&record).value.as_deref(), &[]);
    }
    batch.build().to_vec()
}

impl TestCluster {
    async fn start(stage: Stage) -> Self {
        let source = Files::Sim(SimFiles::default());
        let hosts: Vec<_> = IDS.into_iter().chain([CLIENT]).map(|id| ip(id).to_string()).collect();
        tls::generate(Path::new("/tls"), &hosts, &source, NOW_MS).unwrap();
        let checkpoint = bootstrap_checkpoint();
        let disk = |id| {
            let disk = SimFiles::default();
            let files = Files::Sim(disk.clone());
            ["/tls", "/data"].iter().for_each(|dir| files.create_dir_all(Path::new(dir)).unwrap());
            for path in STORES.map(Path::new) {
                files.write(path, &source.read(path).unwrap()).unwrap();
            }
            let meta = format!("version=1\nnode.id={id}\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n");
            files.write(Path::new("/data/meta.properties"), meta.as_bytes()).unwrap();
            files.write(Path::new("/data/bootstrap.checkpoint"), &checkpoint).unwrap();
            (id, disk)
        };
        let mut cluster = Self {
            network: SimNetwork::new(Random::seeded(1), Duration::ZERO),
            clock: Clock::simulated(NOW_MS),
            disks: IDS.into_iter().chain([CLIENT]).map(disk).collect(),
            nodes: BTreeMap::new(),
        };
        cluster.start_all(stage).await;
        cluster
    }

    fn env(&self, id: i32) -> Env {
        let seed = self.clock.wall_ms() as u64 * 10 + id as u64;
        Env {
            clock: self.clock.clone(),
            files: Files::Sim(self.disks[&id].clone()),
            net: Net::Sim(self.network.host(ip(id))),
            tasks: Tasks::simulated(Random::seeded(seed)),
            random: Random::seeded(seed),
        }
    }

    async fn start_node(&self, id: i32, stage: Stage) -> Node {
        let starting = Node::start(stage.options(id, "node", "secret"), self.env(id));
        let started = self.clock.timeout_at(self.clock.deadline_in(PATIENCE), starting).await;
        started.unwrap_or_else(|| panic!("node {id} does not come up")).unwrap()
    }

    async fn start_all(&mut self, stage: Stage) {
        let start = |id| self.start_node(id, stage);
        let (first, second, third) = tokio::join!(start(1), start(2), start(3));
        self.nodes = IDS.into_iter().zip([first, second, third]).collect();
    }

    async fn stop_node(&mut self, id: i32) {
        self.nodes.remove(&id).unwrap().shut_down(Duration::from_secs(5)).await.unwrap();
        self.clock.sleep(Duration::from_millis(100)).await;
        // The end of a process releases its locks.
        self.disks[&id].kill();
    }

    /// A client that connects as a broker with these settings would.
    fn client(&self, stage: Stage, user: &str, password: &str) -> TestClient<'_> {
        let config = stage.options(CLIENT, user, password).config;
        let connector = NodeSecurity::load(&config, &self.env(CLIENT)).unwrap().to_brokers;
        let pool = PeerPool::new(&connector, PeerPurpose::Test, 1);
        TestClient { cluster: self, pool, listener: stage.brokers[0] }
    }

    fn leader(&self) -> i32 {
        let image = self.nodes[&1].broker().image();
        image.topic("t").unwrap().partitions[&0].leader.unwrap().0
    }
}

struct TestClient<'a> {
    cluster: &'a TestCluster,
    pool: PeerPool,
    listener: &'static str,
}

impl TestClient<'_> {
    async fn call<R: PeerRequest>(
        &self,
        id: i32,
        request: &R,
        version: i16,
    ) -> Result<R::Response, PeerError> {
        let deadline = self.cluster.clock.deadline_in(PATIENCE);
        self.pool.call(&address(id, self.listener), request, version, deadline).await
    }

    /// Creates `t`, whose writes need all three replicas, through a node that must forward that.
    async fn create_topic(&self) -> ErrorCode {
        let topic = CreatableTopic::default().with_name(wire_str("t").into());
        let topic = topic.with_num_partitions(1).with_replication_factor(3);
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(9_000);
        let nodes = &self.cluster.nodes;
        let standby = IDS.into_iter().find(|id| !nodes[id].is_active_controller()).unwrap();
        let response = self.call(standby, &request, 7).await.unwrap();
        self.cluster.clock.sleep(Duration::from_millis(100)).await;
        ErrorCode::try_from(response.topics[0].error_code).unwrap()
    }

    async fn produce(&self) -> Result<ErrorCode, PeerError> {
        let mut batch = BatchBuilder::new(0);
        batch.push(NOW_MS, None, Some(&[7; 100_000]), &[]);
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.build()) }];
        let topic = TopicProduceData { name: wire_str("t"), partition_data, ..Default::default() };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 2_000,
            topic_data: vec![topic],
            ..Default::default()
        };
        let response = self.call(self.cluster.leader(), &request, 9).await?;
        Ok(ErrorCode::try_from(response.responses[0].partition_responses[0].error_code).unwrap())
    }

    async fn assert_replicates(&self) {
        assert_eq!(self.produce().await.unwrap(), ErrorCode::None);
        let image = self.cluster.nodes[&1].broker().image();
        assert_eq!(image.topic("t").unwrap().partitions[&0].isr.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_runs_on_scram_and_tls_from_its_first_start_and_after_a_full_stop() {
    let mut cluster = TestCluster::start(SECURED).await;
    let (admin, alice) =
        (cluster.client(SECURED, "node", "secret"), cluster.client(SECURED, "alice", "secret"));
    assert_eq!(alice.create_topic().await, ErrorCode::TopicAuthorizationFailed);
    assert_eq!(admin.create_topic().await, ErrorCode::None);
    assert_eq!(alice.produce().await.unwrap(), ErrorCode::TopicAuthorizationFailed);
    let guess = cluster.client(SECURED, "node", "guess").produce().await;
    assert!(matches!(guess, Err(PeerError::Login(_))), "{guess:?}");
    cluster.clock.sleep(Duration::from_secs(5)).await;
    admin.assert_replicates().await;
    for node in cluster.nodes.values() {
        assert_eq!(node.context().metrics.sessions_expired.get(), 0);
        assert_eq!(node.context().metrics.logins_failed.with_label_values(&["QUORUM"]).get(), 0);
        assert!(
            IDS.iter().all(|id| !node.broker().image().broker(BrokerId(*id)).unwrap().is_fenced)
        );
    }

    drop((admin, alice));
    for id in IDS {
        cluster.stop_node(id).await;
    }
    cluster.start_all(SECURED).await;
    cluster.clock.sleep(Duration::from_secs(2)).await;
    cluster.client(SECURED, "node", "secret").assert_replicates().await;
}

#[tokio::test(start_paused = true)]
async fn rolling_restarts_turn_tls_sasl_and_rights_on() {
    let open = Stage { brokers: &["OPEN"], controllers: &["OLD"], has_authorizer: false };
    let mut cluster = TestCluster::start(open).await;
    assert_eq!(cluster.client(open, "node", "secret").create_topic().await, ErrorCode::None);
    let stages = [
        Stage { brokers: &["OPEN", "SECURE"], controllers: &["OLD", "QUORUM"], ..open },
        Stage { brokers: &["SECURE", "OPEN"], controllers: &["QUORUM", "OLD"], ..open },
        SECURED,
    ];
    for stage in stages {
        for id in IDS {
            cluster.stop_node(id).await;
            let node = cluster.start_node(id, stage).await;
            cluster.nodes.insert(id, node);
            cluster.clock.sleep(Duration::from_secs(1)).await;
        }
        cluster.client(stage, "node", "secret").assert_replicates().await;
    }
    let denied = cluster.client(SECURED, "alice", "secret").produce().await;
    assert_eq!(denied.unwrap(), ErrorCode::TopicAuthorizationFailed);
}

/// Allows or denies `alice` to describe the cluster.
fn describe_cluster_acl(permission: Permission) -> CreateAclsRequest {
    let acl = AclCreation::default()
        .with_resource_type(ResourceType::Cluster as i8)
        .with_resource_name(wire_str("kafka-cluster"))
        .with_principal(wire_str("User:alice"))
        .with_host(wire_str("*"))
        .with_operation(AclOperation::Describe as i8)
        .with_permission_type(permission as i8);
    CreateAclsRequest::default().with_creations(vec![acl])
}

#[tokio::test(start_paused = true)]
async fn deleting_a_credential_closes_the_connections_of_its_user_alone() {
    let cluster = TestCluster::start(SECURED).await;
    let [alice, admin] = ["alice", "node"].map(|user| cluster.client(SECURED, user, "secret"));
    let request = DescribeUserScramCredentialsRequest::default();
    alice.call(2, &request, 0).await.unwrap();
    let deletion =
        ScramCredentialDeletion::default().with_name(wire_str("alice")).with_mechanism(1);
    let removal = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    admin.call(2, &removal, 0).await.unwrap();
    cluster.clock.sleep(Duration::from_millis(100)).await;
    assert!(alice.call(2, &request, 0).await.is_err());
    admin.call(2, &request, 0).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn rights_and_users_are_withdrawn_while_a_broker_applies_nothing() {
    const BUSY: [i32; 2] = [2, CLIENT];
    let mut cluster = TestCluster::start(SECURED).await;
    let broker = cluster.start_node(CLIENT, SECURED).await;
    cluster.nodes.insert(CLIENT, broker);
    let codes_of_alice = async |cluster: &TestCluster| {
        cluster.clock.sleep(Duration::from_millis(100)).await;
        let (mut codes, request) = (Vec::new(), DescribeUserScramCredentialsRequest::default());
        for id in BUSY {
            let response = cluster.client(SECURED, "alice", "secret").call(id, &request, 0).await;
            codes.push(response.ok().map(|response| response.error_code));
        }
        codes
    };
    let allow = describe_cluster_acl(Permission::Allow);
    cluster.client(SECURED, "node", "secret").call(1, &allow, 3).await.unwrap();
    assert_eq!(codes_of_alice(&cluster).await, [Some(0); 2]);

    for id in BUSY {
        cluster
            .nodes
            .get_mut(&id)
            .unwrap()
            .servers_mut()
            .broker
            .as_mut()
            .unwrap()
            .link
            .stop_applying();
    }
    let admin = cluster.client(SECURED, "node", "secret");
    admin.call(1, &describe_cluster_acl(Permission::Deny), 3).await.unwrap();
    let denied = ErrorCode::ClusterAuthorizationFailed as i16;
    assert_eq!(codes_of_alice(&cluster).await, [Some(denied); 2]);
    let alice = ScramCredentialDeletion::default().with_name(wire_str("alice")).with_mechanism(1);
    let removal = AlterUserScramCredentialsRequest::default().with_deletions(vec![alice]);
    admin.call(1, &removal, 0).await.unwrap();
    assert_eq!(codes_of_alice(&cluster).await, [None; 2]);
}

#[test]
fn an_unreadable_key_store_stops_the_start_before_anything_is_written() {
    let mut host = super::testing::TestHost::new();
    let error = host.startup_error(&[
        ("log.dirs", "/data"),
        ("listeners", "SSL://127.0.0.1:9092"),
        ("inter.broker.listener.name", "SSL"),
        ("listener.security.protocol.map", "SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("ssl.keystore.location", "/absent.p12"),
        ("ssl.keystore.password", "secret"),
    ]);
    assert!(error.contains("/absent.p12"), "{error}");
    assert!(!host.files.try_exists(Path::new("/data")).unwrap());
}
