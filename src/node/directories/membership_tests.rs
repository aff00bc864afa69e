//! Which controllers found a cluster, and which addresses are reported as unreachable.

use super::*;
use crate::testing::{Settings, node_options};
use ottla_controller::FeatureLevels;

const SERVERS: &str = "controller.quorum.bootstrap.servers";
const THREE_VOTERS: (&str, &str) = ("controller.quorum.voters", "1@a:9093,2@b:9093,3@c:9093");

fn config(settings: Settings<'_>) -> BrokerConfig {
    node_options(settings, "t").config
}

fn formatted(voters: InitialVoters) -> ImportedMetadata {
    ImportedMetadata::Formatted { levels: FeatureLevels::new(), voters, credentials: Vec::new() }
}

#[test]
fn a_controller_that_names_only_itself_founds_alone() {
    let wildcard = ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093");
    for settings in [
        &[][..],
        &[("controller.quorum.voters", "1@kafka:29093")],
        &[(SERVERS, "127.0.0.1:9093")],
        &[(SERVERS, "localhost:9093"), wildcard],
    ] {
        assert!(
            matches!(founding(&config(settings), None, false), Founding::Alone),
            "{settings:?}"
        );
    }
}

#[test]
fn a_controller_that_names_others_founds_only_with_them_and_only_once() {
    for settings in [THREE_VOTERS, (SERVERS, "127.0.0.2:9093"), (SERVERS, "127.0.0.1:9094")] {
        let config = config(&[settings]);
        assert!(matches!(founding(&config, None, false), Founding::WithContacts), "{settings:?}");
        assert!(matches!(founding(&config, None, true), Founding::Never), "{settings:?}");
    }
}

#[test]
fn the_format_options_choose_the_founders_among_bootstrap_servers() {
    let config = config(&[(SERVERS, "a:9093,b:9093")]);
    let founding = |voters| founding(&config, Some(&formatted(voters)), false);
    let voter = |node_id| Contact { node_id: Some(node_id), address: "a:1".into() };
    assert!(matches!(founding(InitialVoters::None), Founding::Never));
    assert!(matches!(founding(InitialVoters::Listed(vec![voter(1)])), Founding::Alone));
    let two = founding(InitialVoters::Listed(vec![voter(1), voter(2)]));
    assert!(matches!(two, Founding::Among(contacts) if contacts.len() == 2));
}

#[test]
fn the_initial_controllers_outrank_a_bootstrap_server_that_is_the_node_itself() {
    let voter = |id, address: &str| Contact { node_id: Some(id), address: address.into() };
    let listed = vec![voter(1, "a:9093"), voter(2, "b:9093")];
    let itself = (SERVERS, "127.0.0.1:9093");
    let variable = ("ottla.initial.controllers", "1@a:9093:JEXY6aqzQY-32P5TStzaFg,2@b:9093");
    let imported = formatted(InitialVoters::Listed(listed.clone()));
    for (config, imported) in
        [(config(&[itself]), Some(&imported)), (config(&[itself, variable]), None)]
    {
        assert_eq!(founding(&config, imported, false), Founding::Among(listed.clone()));
        assert_eq!(founding(&config, imported, true), Founding::Never);
        let VoterSource::Bootstrap { contacts, .. } = voter_source(&config, imported) else {
            panic!("no static voters");
        };
        let addresses: Vec<_> = contacts.iter().map(|contact| &contact.address).collect();
        assert_eq!(addresses, ["127.0.0.1:9093", "b:9093"]);
    }
    let joiner = formatted(InitialVoters::None);
    assert_eq!(founding(&config(&[itself, variable]), Some(&joiner), false), Founding::Never);
}

#[test]
fn a_loopback_address_among_remote_nodes_is_reported() {
    let reason = |voters, host: &str| {
        let own = Endpoint {
            name: "PLAINTEXT".into(),
            host: host.into(),
            port: 9092,
            security_protocol: 0,
        };
        unreachable_reason(&config(&[voters]), &own, &Image::default())
    };
    let expected = "localhost:9092 is local to this host, unlike b:9093";
    assert_eq!(reason(THREE_VOTERS, "localhost").as_deref(), Some(expected));
    assert_eq!(reason(THREE_VOTERS, "a"), None);
    let one_host = ("controller.quorum.voters", "1@localhost:9093,2@localhost:9193");
    assert_eq!(reason(one_host, "localhost"), None);
}
