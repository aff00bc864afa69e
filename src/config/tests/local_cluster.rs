//! Tests of the settings of a local cluster.

use super::roles::format_listeners;
use super::startup::{environment, file};
use crate::*;
use ottla_base::env::Files;

pub(super) fn nodes_of(sources: &StartupSources) -> Vec<BrokerConfig> {
    let (config, _) = load(sources).unwrap();
    let ports = (0..config.process_node_count() as u16).map(|index| LocalNodePorts {
        client: 10 + index,
        inter_broker: 20 + index,
        controller: (usize::from(index) < config.local_voter_count()).then_some(30 + index),
    });
    config.local_nodes(&ports.collect::<Vec<_>>()).unwrap()
}

#[test]
fn the_first_three_nodes_or_else_the_first_one_are_voters() {
    for (count, voters) in [(1, 1), (2, 1), (3, 3), (5, 3)] {
        let nodes = nodes_of(&file(&format!("ottla.brokers={count}")));
        assert_eq!(nodes.len(), count);
        for (id, BrokerConfig { node, .. }) in (1..).zip(nodes) {
            assert_eq!((node.node_id, node.has_controller_role()), (id, id <= voters));
            assert_eq!(node.voters().len(), voters as usize);
        }
    }
}

#[test]
fn each_node_has_its_own_ports_and_directories_and_shares_all_other_settings() {
    let text = "ottla.brokers=3;log.dirs=/a,/b;num.partitions=7;listeners=PLAINTEXT://0.0.0.0:10;\
                advertised.listeners=PLAINTEXT://outside:110";
    let second = &nodes_of(&file(text))[1];
    assert_eq!(
        format_listeners(second),
        "PLAINTEXT://0.0.0.0:11,PEERS://127.0.0.1:21,CONTROLLER://127.0.0.1:31"
    );
    let advertised = second.listeners.advertised_for("PLAINTEXT", 11, "machine");
    assert_eq!(advertised, Some(("outside".to_owned(), 111)));
    assert_eq!(second.log.directories(), ["/a/node-2", "/b/node-2"]);
    assert_eq!((second.topics.num_partitions, second.ottla.http_port), (7, -1));
}

#[test]
fn ids_may_begin_at_zero_and_ports_need_not_follow_each_other() {
    let sources = file("ottla.brokers=3;ottla.brokers.first.id=0;ottla.brokers.ports=0,9092,0");
    assert_eq!(load(&sources).unwrap().0.local_client_ports().unwrap(), [0, 9092, 0]);
    let first = &nodes_of(&sources)[0];
    assert_eq!(Vec::from_iter(first.node.voters().iter().map(|voter| voter.id)), [0, 1, 2]);
    assert_eq!(first.log.directories(), ["data/node-0"]);
    assert_eq!(first.listeners.advertised_for("PLAINTEXT", 10, "").unwrap().1, 10);

    for ports in ["1,2", "1,2,1", "1,2,x", "1,2,65536"] {
        let error =
            load(&file(&format!("ottla.brokers=3;ottla.brokers.ports={ports}"))).unwrap_err();
        assert!(error.to_string().contains("3 different ports"), "{error}");
    }
    assert!(load(&file("ottla.brokers.ports=1")).is_err(), "it would have no effect");
}

#[test]
fn in_the_image_every_node_chooses_its_host_per_client() {
    let nodes = nodes_of(&environment(&[("OTTLA_IMAGE", "1"), ("OTTLA_BROKERS", "3")]));
    assert!(nodes.iter().all(|node| node.listeners.advertises_no_host("PLAINTEXT")));
}

#[test]
fn printed_settings_start_the_same_cluster() {
    let printed = load(&file("ottla.brokers=3")).unwrap().0.static_properties();
    assert_eq!(nodes_of(&file(&printed)).len(), 3);
}

#[test]
fn a_directory_is_refused_if_data_in_it_would_be_hidden() {
    #[rustfmt::skip]
    let table = [
        // formatted  setting            expected
        ("/d",        "",                "ok"),
        ("/d",        "ottla.brokers=3", "has the data of a single node"),
        ("/d/node-3", "",                "the nodes 1 to 3"),
        ("/d/node-3", "ottla.brokers=2", "the nodes 1 to 3"),
        ("/d/node-3", "ottla.brokers=3", "ok"),
        ("/d/node-3", "ottla.brokers=4", "ok"),
        ("/d/node-0", "ottla.brokers=3", "the nodes 0 to 0"),
    ];
    for (formatted, setting, expected) in table {
        let files = Files::with_contents(&[(&format!("{formatted}/meta.properties"), "")]);
        let result = load(&StartupSources { files, ..file(&format!("log.dirs=/d;{setting}")) });
        let actual = result.map_or_else(|error| error.to_string(), |_| "ok".to_owned());
        assert!(actual.contains(expected), "{formatted} {setting}: {actual}");
    }
}
