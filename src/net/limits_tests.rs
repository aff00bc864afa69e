//! Clients at each limit, and the other nodes that must get in nevertheless.

use super::*;

const THREE_BROKERS: ClusterSize = ClusterSize { nodes: 3, brokers: 3 };

pub fn no_limits() -> ConnectionLimits {
    let rate = Quota { per_second: 1e9, burst: Duration::from_secs(10) };
    let unlimited = ConnectionLimit { count: usize::MAX, rate };
    ConnectionLimits {
        descriptors: usize::MAX,
        memory: usize::MAX,
        broker: unlimited,
        listeners: HashMap::from([(Arc::from("CONTROLLER"), unlimited)]),
        protected_listener: None,
        inter_broker_listener: Some("PLAINTEXT".into()),
        has_controller_listener: true,
        configured_nodes: 1,
        per_ip: usize::MAX,
        per_ip_overrides: HashMap::new(),
        delay_max: Duration::ZERO,
    }
}

pub fn new_quotas(limits: ConnectionLimits) -> Arc<ConnectionQuotas> {
    ConnectionQuotas::new(limits, PendingLogins::new(1 << 20))
}

/// Each kind of limit, set so that it allows one client.
fn limits_of_one() -> [ConnectionLimits; 4] {
    let broker = ConnectionLimit { count: 1, ..no_limits().broker };
    [
        ConnectionLimits { descriptors: 1, ..no_limits() },
        ConnectionLimits { memory: 1, ..no_limits() },
        ConnectionLimits { per_ip: 1, ..no_limits() },
        ConnectionLimits { broker, ..no_limits() },
    ]
}

/// Returns `None` if the connection is closed or has to wait.
async fn connect(quotas: &Arc<ConnectionQuotas>, name: &str) -> Option<ConnectionSlot> {
    let is_controller = name == "CONTROLLER";
    let info =
        Arc::new(ListenerInfo { name: name.into(), is_controller, host: Default::default() });
    let clock = Clock::simulated(0);
    let acquiring = quotas.acquire(&info, IpAddr::from([127, 0, 0, 1]), false, &clock);
    clock.timeout_at(clock.deadline_in(Duration::from_secs(1)), acquiring).await?.ok()
}

pub async fn slot_on_probation() -> ConnectionSlot {
    let quotas = new_quotas(ConnectionLimits { per_ip: 0, ..no_limits() });
    quotas.set_cluster_size(THREE_BROKERS);
    connect(&quotas, "PLAINTEXT").await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_controllers_reserve_grows_with_the_cluster_at_every_limit() {
    for limits in limits_of_one() {
        let quotas = new_quotas(limits);
        quotas.set_cluster_size(ClusterSize { nodes: 21, brokers: 20 });
        let mut slots = vec![connect(&quotas, "PLAINTEXT").await.unwrap()];
        for _ in 0..CONTROLLER_RESERVE + 20 * CONTROLLER_RESERVE_PER_NODE {
            slots.push(connect(&quotas, "CONTROLLER").await.unwrap());
        }
        assert!(slots.iter().all(|slot| slot.exceeded_limit().is_none()));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_node_passes_the_probation_and_only_among_several_brokers() {
    for limits in limits_of_one() {
        let quotas = new_quotas(limits);
        let _client = connect(&quotas, "PLAINTEXT").await.unwrap();
        assert!(connect(&quotas, "PLAINTEXT").await.is_none());
        quotas.set_cluster_size(THREE_BROKERS);
        assert!(connect(&quotas, "EXTERNAL").await.is_none());
        let mut slots = Vec::new();
        while let Some(mut slot) = connect(&quotas, "PLAINTEXT").await {
            assert!(slot.exceeded_limit().is_some());
            slot.mark_as_node();
            assert!(slot.exceeded_limit().is_none());
            slots.push(slot);
        }
        assert_eq!(slots.len(), 2 * BROKER_RESERVE_PER_NODE);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_leaves_its_place_to_a_client() {
    for limits in limits_of_one() {
        let quotas = new_quotas(limits);
        quotas.set_cluster_size(THREE_BROKERS);
        let mut node = connect(&quotas, "PLAINTEXT").await.unwrap();
        node.mark_as_node();
        assert!(connect(&quotas, "PLAINTEXT").await.unwrap().exceeded_limit().is_none());
    }
}
