//! The real binary as the services of a compose file that was written for ZooKeeper.

use std::cell::RefCell;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use crate::common::{leaders, run_tool};
use crate::local_cluster::Process;

fn spawn(name: &str, variables: &[(&str, &str)], dir: &Path) -> Process {
    let variables = [variables, &[("OTTLA_IMAGE", "1"), ("OTTLA_HTTP_PORT", "-1")]].concat();
    // Without a file, it would read that of a Kafka which this machine has in /opt/kafka.
    Process::with_variables(&format!("--config /dev/null --data-dir {name}"), &variables, dir)
}

fn start_service(name: &str, address: &str, dir: &Path) -> Process {
    let (host, port) = address.split_once(':').unwrap();
    let variables = [("ZOOKEEPER_CLIENT_PORT_ADDRESS", host), ("ZOOKEEPER_CLIENT_PORT", port)];
    let mut service = spawn(name, &variables, dir);
    service.ready_line();
    service
}

fn spawn_broker(name: &str, id: &str, connect: &str, dir: &Path) -> Process {
    let variables = [
        ("KAFKA_BROKER_ID", id),
        ("KAFKA_ZOOKEEPER_CONNECT", connect),
        ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
        ("KAFKA_NUM_PARTITIONS", "4"),
        ("KAFKA_DELETE_TOPIC_ENABLE", "false"),
        ("KAFKA_MIN_INSYNC_REPLICAS", "2"),
        ("KAFKA_CREATE_TOPICS", "orders:2:2"),
    ];
    spawn(name, &variables, dir)
}

fn free_address() -> String {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

fn ask(address: &str, word: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(format!("{word}\n").as_bytes()).unwrap();
    std::io::read_to_string(stream).unwrap_or_default()
}

#[test]
fn brokers_join_the_service_and_keep_their_records_when_it_has_lost_its_data() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let dir = dir.path();
    let cluster_id = RefCell::default();
    let start_brokers = || {
        let mut brokers =
            [("a", "1"), ("b", "-1")].map(|(name, id)| spawn_broker(name, id, &address, dir));
        let [first, second] = brokers.each_mut().map(Process::ready_line);
        assert_eq!(first["cluster_id"], second["cluster_id"]);
        cluster_id.replace(first["cluster_id"].as_str().unwrap().to_owned());
        (brokers, first["bootstrap"].as_str().unwrap().to_owned(), second["node_id"].to_string())
    };
    let service = start_service("zookeeper", &address, dir);
    assert_eq!((ask(&address, "ruok"), ask(&address, "kill")), ("imok".into(), String::new()));
    assert!(ask(&address, "srvr").ends_with("\nMode: standalone\n"));
    let (brokers, bootstrap, generated_id) = start_brokers();
    assert!(ask(&address, "dump").ends_with(&format!("ids/1\n\t/brokers/ids/{generated_id}\n")));
    assert_eq!(leaders(&bootstrap, "orders"), ["1", &generated_id]);
    run_tool(&bootstrap, "topics --create --topic plain", "");
    let description = run_tool(&bootstrap, "topics --describe --topic plain", "");
    assert!(description.contains("PartitionCount: 4"), "{description}");
    assert!(description.contains("min.insync.replicas=2"), "{description}");
    run_tool(&bootstrap, "console-producer --topic orders", "kept\n");
    let delete = format!("tools topics --delete --topic orders --bootstrap-server {bootstrap}");
    let output = Command::new(env!("CARGO_BIN_EXE_ottla")).args(delete.split(' ')).output();
    assert!(format!("{output:?}").contains("deletion is disabled"), "{output:?}");
    drop((brokers.map(Process::terminate), service.terminate()));

    let service = start_service("empty", &address, dir);
    let mut broker = spawn_broker("a", "1", &address, dir);
    let log = broker.log();
    assert!(!broker.0.wait().unwrap().success() && log.contains("without its metadata"), "{log}");
    assert!(log.contains(&format!("grep -qsFe {} ", cluster_id.borrow())), "{log}");
    service.terminate();

    let _service = start_service("zookeeper", &address, dir);
    let (_brokers, bootstrap, id) = start_brokers();
    let consumer = "console-consumer --topic orders --from-beginning --max-messages 1";
    assert_eq!((run_tool(&bootstrap, consumer, ""), id), ("kept\n".into(), generated_id));
}

#[test]
fn a_broker_that_has_joined_never_runs_alone_even_without_partitions() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let _service = start_service("zookeeper", &address, dir.path());
    let variables =
        [("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"), ("KAFKA_ZOOKEEPER_CONNECT", &*address)];
    let join = || {
        let mut broker = spawn("a", &variables, dir.path());
        let ready = broker.ready_line();
        broker.terminate();
        (ready["node_id"].to_string(), ready["cluster_id"].clone())
    };
    let identity = join();
    let mut broker = spawn("a", &[variables[0], ("KAFKA_BROKER_ID", &identity.0)], dir.path());
    let log = broker.log();
    assert!(log.contains("put back `zookeeper.connect`"), "{log}");
    assert_eq!(join(), identity);
}

#[test]
fn a_broker_that_has_run_alone_stays_so() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address());
    let run = |connect: &str| {
        let mut broker = spawn_broker("a", "1", connect, dir.path());
        (broker.ready_line()["cluster_id"].clone(), broker.terminate())
    };
    let real = TcpListener::bind("127.0.0.1:0").unwrap();
    let real_address = real.local_addr().unwrap().to_string();
    let answering = std::thread::spawn(move || {
        let (mut stream, _) = real.accept().unwrap();
        stream.read_exact(&mut [0; 4]).unwrap();
        stream.write_all(b"Zookeeper version: 3.8.4\n").unwrap();
    });
    let (cluster_id, log) = run(&real_address);
    answering.join().unwrap();
    assert!(log.contains("runs alone") && log.contains("KAFKA_ZOOKEEPER_CONNECT"), "{log}");
    let _service = start_service("zookeeper", &address, dir.path());
    let (later_id, log) = run(&address);
    assert!(later_id == cluster_id && log.contains("has a cluster of its own"), "{log}");
}
