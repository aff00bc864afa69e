//! What the variables mean, and how long the service waits for whom.

use std::net::Ipv4Addr;

use super::*;
use ottla_config::StartupSources;

/// `_` stands for the variables' prefix.
fn recognize(variables: &str) -> Result<Option<RegistryService>, Failure> {
    let all =
        format!("OTTLA_IMAGE=1 _KAFKASTORE_BOOTSTRAP_SERVERS=SSL://127.0.0.1:9092 {variables}");
    let all = all.replace(" _", " SCHEMA_REGISTRY_");
    let pairs = all.split(' ').filter_map(|pair| pair.split_once('='));
    let variables = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    RegistryService::recognize(&StartupSources { variables, ..StartupSources::default() })
}

#[test]
fn variables_are_honoured_or_named() {
    let variables = "_LISTENERS=http://0.0.0.0:8085/,own://registry:8086 _HOST_NAME=registry \
                     _LISTENER_PROTOCOL_MAP=own:http _AVRO_COMPATIBILITY_LEVEL=full_transitive \
                     _KAFKASTORE_TOPIC=_schemas _ACCESS_CONTROL_ALLOW_ORIGIN=* _PORT=tcp://a:1";
    let service = recognize(variables).unwrap().unwrap();
    let listeners: Vec<_> = service.listeners.iter().map(Address::to_string).collect();
    assert_eq!(listeners, [":8085", "registry:8086"]);
    assert_eq!(service.level.as_deref(), Some("FULL_TRANSITIVE"));
    assert_eq!(service.unused, ["SCHEMA_REGISTRY_ACCESS_CONTROL_ALLOW_ORIGIN"]);
}

#[test]
fn a_broker_that_shares_the_variables_stays_a_broker() {
    assert!(recognize("KAFKA_CFG_NODE_ID=1").unwrap().is_none());
}

#[test]
fn what_cannot_be_honoured_stops_the_start() {
    assert!(recognize("_AUTHENTICATION_METHOD=NONE _MODE_MUTABILITY=true").is_ok());
    for variables in [
        "_AUTHENTICATION_METHOD=BASIC",
        "_SCHEMA_REGISTRY_RESOURCE_EXTENSION_CLASS=a.Security",
        "_LISTENERS=http://:8081,https://:8082",
        "_LISTENERS=own://:8081 _LISTENER_PROTOCOL_MAP=own:https",
        "_LISTENERS=http://nowhere",
        "OTTLA_SASL=a:b",
        "_MODE_MUTABILITY=false",
        "_KAFKASTORE_TOPIC=other",
        "_SCHEMA_COMPATIBILITY_LEVEL=sideways",
        "_KAFKASTORE_CONNECTION_URL=zookeeper:2181 _KAFKASTORE_BOOTSTRAP_SERVERS=,",
    ] {
        let failure = recognize(variables).unwrap_err().to_string();
        assert!(failure.contains(variables.split('=').next().unwrap()), "{failure}");
    }
}

#[tokio::test(start_paused = true)]
async fn it_waits_for_a_late_broker_but_not_for_a_registry_that_the_broker_lacks() {
    let (env, service) = (Env::simulated(0), recognize("").unwrap().unwrap());
    let start = env.clock.now();
    let broker = async {
        env.clock.sleep(Duration::from_secs(100)).await;
        let listener = env.net.bind((Ipv4Addr::LOCALHOST, 9092).into()).unwrap().listen().unwrap();
        while listener.accept().await.is_ok() {}
    };
    let failure = tokio::select! {
        biased;
        () = broker => unreachable!(),
        result = service.wait_for_registry(&env) => result.unwrap_err().to_string(),
    };
    assert!(failure.contains("OTTLA_REGISTRY=true"), "{failure}");
    assert_eq!((env.clock.now() - start).as_secs(), 110);
}
