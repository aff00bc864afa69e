//! Brokers of earlier releases, of which the tests play the registration and two responses.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use uuid::Uuid;

use super::*;
use ottla_base::env::Stream;
use ottla_controller::{FEATURES, RegisterBrokerParams};
use ottla_metadata::{Endpoint, REMOTE_FEATURE, Release};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::header::{RequestHeader, write_response_header};
use ottla_protocol::messages::api_versions::ApiVersion;
use ottla_protocol::messages::{ApiVersionsResponse, BrokerHeartbeatRequest, OttlaQueryResponse};
use ottla_protocol::wire::WireResponse;

const OLD_BROKER: i32 = 5;
const NEW_BROKER: i32 = 6;

async fn answer_as(release: Release, mut stream: Stream) -> io::Result<()> {
    loop {
        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        let header = RequestHeader::parse(&mut Bytes::from(request)).unwrap();
        let mut out = BytesMut::new();
        write_response_header(header.key, header.version, header.correlation_id, &mut out);
        let mut versions = ApiVersionsResponse::default();
        if release >= Release::V0_4 {
            versions.api_keys.push(ApiVersion::default().with_api_key(ApiKey::OttlaMirror as i16));
        }
        let mut answer = OttlaQueryResponse::default();
        if release == Release::V0_4 {
            answer.message = Bytes::from_static(br#"{"Err":{}}"#);
        }
        match header.key {
            ApiKey::ApiVersions => versions.encode(&mut out, header.version).unwrap(),
            _ => answer.encode(&mut out, header.version).unwrap(),
        }
        stream.write_u32(out.len() as u32).await?;
        stream.write_all(&out).await?;
    }
}

impl TestCluster {
    fn listen_as(&self, release: Release) {
        let env = host_env(&self.network, &self.clock, OLD_BROKER);
        let listener = env.net.bind((ip(OLD_BROKER), 9092).into()).unwrap().listen().unwrap();
        env.tasks.clone().spawn_data(async move {
            while let Ok((stream, _)) = listener.accept().await {
                env.tasks.spawn_data(answer_as(release, stream));
            }
        });
    }

    /// Registers as 0.4.0 and 0.5.0 do without a bucket, with the address of the node `host`.
    /// Returns the epoch.
    async fn register_old_broker(&self, host: i32) -> i64 {
        let features = FEATURES.iter().filter(|feature| feature.name != REMOTE_FEATURE);
        let registration = RegisterBrokerParams {
            id: BrokerId(OLD_BROKER),
            incarnation_id: Uuid::from_u128(5),
            endpoints: vec![Endpoint {
                name: "PLAINTEXT".into(),
                host: ip(host).to_string().into(),
                port: 9092,
                security_protocol: 0,
            }],
            features: features.map(|feature| feature.range()).collect(),
            rack: None,
            log_dirs: vec![Uuid::from_u128(5_000)],
            previous_broker_epoch: -1,
            flushed_topics: Default::default(),
            is_caught_up: false,
        };
        let controller = &self.nodes[&CONTROLLER].controller_apis().handle;
        controller.submit(registration).await.unwrap().unwrap().broker_epoch
    }

    /// Starts a broker while the old one is unfenced, as a controller of its time has left it.
    async fn start_beside_old_broker(&self, host: i32) -> Result<Node, String> {
        let broker_epoch = self.register_old_broker(host).await;
        let heartbeat = BrokerHeartbeatParams {
            id: BrokerId(OLD_BROKER),
            broker_epoch,
            metadata_offset: broker_epoch,
            wants_fence: false,
            wants_shutdown: false,
            is_draining: false,
        };
        let controller = &self.nodes[&CONTROLLER].controller_apis().handle;
        assert!(!controller.submit(heartbeat).await.unwrap().unwrap().is_fenced);
        let env = host_env(&self.network, &self.clock, NEW_BROKER);
        let result = Node::start(options_of(NEW_BROKER), env.clone()).await;
        let is_formatted = env.files.try_exists("/data/meta.properties".as_ref()).unwrap();
        assert_eq!(is_formatted, result.is_ok());
        result.map_err(|error| error.to_string())
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_from_before_the_previous_release_stays_fenced() {
    for (release, code) in
        [(Release::V0_4, ErrorCode::UnsupportedVersion), (Release::V0_5, ErrorCode::None)]
    {
        let cluster = TestCluster::start().await;
        cluster.listen_as(release);
        let broker_epoch = cluster.register_old_broker(OLD_BROKER).await;
        let heartbeat = BrokerHeartbeatRequest {
            broker_id: OLD_BROKER,
            broker_epoch,
            current_metadata_offset: broker_epoch,
            ..Default::default()
        };
        let deadline = cluster.clock.deadline_in(SESSION_END);
        let response = cluster.client.call("10.0.0.1:9093", &heartbeat, 2, deadline).await.unwrap();
        assert_eq!(response.error_code, code as i16, "{release}");
        let image = cluster.nodes[&CONTROLLER].controller_apis().committed_metadata.image();
        assert_eq!(image.broker(BrokerId(OLD_BROKER)).unwrap().is_fenced, code != ErrorCode::None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_starts_beside_the_previous_release_but_not_beside_an_earlier_one() {
    for release in [Release::V0_3, Release::V0_4, Release::V0_5] {
        let cluster = TestCluster::start().await;
        cluster.listen_as(release);
        match cluster.start_beside_old_broker(OLD_BROKER).await {
            Ok(_) => assert_eq!(release, Release::V0_5),
            Err(error) => {
                assert!(release < Release::V0_5, "{error}");
                assert!(error.starts_with("node 5 runs a release before 0.5.0"), "{error}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_full_stop_an_old_registration_keeps_nobody_out() {
    // Nobody has the old broker's address, or a node of this release has it.
    for host in [OLD_BROKER, 2] {
        let cluster = TestCluster::start().await;
        assert_eq!(cluster.start_beside_old_broker(host).await.err(), None);
    }
}
