//! What the program does differently inside its container image, apart from settings.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use ottla_base::common::{Failure, HostAndPort};
use ottla_base::env::{Env, Files, process};
use ottla_config::lookup::first_visible;
use ottla_config::{BrokerConfig, SecurityProtocol, StartupSources};
use ottla_node::TopicList;

/// The paths at which Apache's and Bitnami's images expect a mounted settings file. The last one is
/// the image's own default.
const SETTINGS_FILES: &[&str] = &[
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/bitnami/kafka/config/kraft/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/conf/server.properties",
    "/etc/kafka/docker/server.properties",
    "/opt/kafka/config/server.properties",
];

/// The health check sees neither the broker's arguments nor the variables of its start script, so
/// the broker leaves its address here. The second place is writable on a read-only root.
const ADDRESS_FILES: [&str; 2] = ["/tmp/.ottla-address", "/dev/shm/.ottla-address"];

/// Stands in such a file while the node starts under an orchestrator that withholds its name.
const AWAITING_NAME: &str = "awaiting its name";
/// Elsewhere, a container's name resolves well within this time.
const NAME_DELAY: Duration = Duration::from_secs(3);
/// A name that is still unknown by then is a mistake.
const NAME_WAIT_MAX: Duration = Duration::from_secs(120);
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);

pub fn settings_file(sources: &StartupSources) -> Result<Option<String>, Failure> {
    let named = sources.mounted_config_dir().map(|dir| format!("{dir}/server.properties"));
    let paths = named.into_iter().chain(SETTINGS_FILES.iter().map(|path| (*path).to_owned()));
    Ok(first_visible(&sources.files, paths)?)
}

/// The topics of `KAFKA_CREATE_TOPICS`, which only the image reads.
pub fn vendor_topics(
    sources: &StartupSources,
    config: &BrokerConfig,
    warnings: &mut Vec<String>,
) -> TopicList {
    let applies = sources.is_image() && config.node.has_broker_role();
    let list = sources.variable("KAFKA_CREATE_TOPICS").filter(|_| applies).unwrap_or_default();
    let separators = sources.variable("KAFKA_CREATE_TOPICS_SEPARATOR").unwrap_or(",");
    TopicList::from_wurstmeister(list, separators, config, warnings)
}

/// Records the address of each node's first listener for the health check, with its `protocol`
/// unless that is plaintext.
pub fn publish_addresses(files: &Files, addresses: &[SocketAddr], protocol: SecurityProtocol) {
    let prefix = match protocol {
        SecurityProtocol::Plaintext => String::new(),
        secured => format!("{}://", secured.as_str()),
    };
    let reachable = |address: &SocketAddr| match address.ip().is_unspecified() {
        true => format!("{prefix}{}", SocketAddr::from((Ipv4Addr::LOCALHOST, address.port()))),
        false => format!("{prefix}{address}"),
    };
    publish(files, &addresses.iter().map(reachable).collect::<Vec<_>>().join(","));
}

/// Tells the health check what to ask.
pub(super) fn publish(files: &Files, text: &str) {
    if !ADDRESS_FILES.iter().any(|path| files.write(path.as_ref(), text.as_bytes()).is_ok()) {
        tracing::warn!("/tmp and /dev/shm are not writable: the health check asks localhost:9092");
    }
}

/// Docker Swarm gives a service its name only once it is healthy, and a quorum forms only with the
/// names. So a controller whose own `address` does not resolve passes the health check while it starts.
pub async fn vouch_for_unnamed_node(env: &Env, address: &str) {
    // An earlier run of this container may have left the mark.
    if is_awaiting_name(&env.files) {
        publish(&env.files, "");
    }
    if resolves_within(env, address, NAME_DELAY).await {
        return;
    }
    tracing::warn!(
        address,
        "this node's own name does not resolve; the health check passes meanwhile, because Docker \
         Swarm publishes a name only then"
    );
    publish(&env.files, AWAITING_NAME);
    if !resolves_within(env, address, NAME_WAIT_MAX).await {
        publish(&env.files, "");
    }
}

pub fn is_awaiting_name(files: &Files) -> bool {
    let has_mark =
        |path: &&str| files.read(path.as_ref()).is_ok_and(|it| it == AWAITING_NAME.as_bytes());
    ADDRESS_FILES.iter().any(has_mark)
}

async fn resolves_within(env: &Env, address: &str, timeout: Duration) -> bool {
    let resolution = async {
        while look_up(env, address).await.is_none() {
            env.clock.sleep(LOOKUP_INTERVAL).await;
        }
    };
    env.clock.timeout_at(env.clock.deadline_in(timeout), resolution).await.is_some()
}

/// Resolves the host of `host:port` once.
pub(crate) async fn look_up(env: &Env, address: &str) -> Option<Vec<SocketAddr>> {
    let (net, address) = (env.net.clone(), address.to_owned());
    let lookup = move || net.resolve(HostAndPort::parse(&address)?.host, 0).ok();
    env.tasks.spawn_blocking(lookup).await.ok()?
}

pub fn published_addresses(files: &Files) -> Option<String> {
    let read = |path: &&str| String::from_utf8(files.read(path.as_ref()).ok()?).ok();
    let is_address = |entry: &str| {
        let address = entry.split_once("://").map_or(entry, |(_, address)| address);
        entry.starts_with("http://") || address.parse::<SocketAddr>().is_ok()
    };
    let is_valid = |text: &String| text.split(',').all(is_address);
    ADDRESS_FILES.iter().filter_map(read).find(is_valid)
}

/// The lines of Kafka's log that Testcontainers' modules and Quarkus wait for on standard output.
/// Only a broker has an `unfenced_line`.
pub fn ready_lines(node_id: i32, unfenced_line: Option<&str>) -> String {
    let started = format!(
        "[KafkaRaftServer nodeId={node_id}] Kafka Server started (kafka.server.KafkaRaftServer)\n"
    );
    let Some(unfenced) = unfenced_line else { return started };
    format!(
        "{unfenced}\n{started}\
         [KafkaServer id={node_id}] started (kafka.server.KafkaServer)\n\
         Kafka broker started\n"
    )
}

/// Refuses a volume that belongs to another user, before anything in it is touched.
pub fn check_volumes(config: &BrokerConfig, files: &Files) -> Result<(), Failure> {
    // Simulated files have no owners, and the real ones at their paths say nothing about them.
    if matches!(files, Files::Sim(_)) {
        return Ok(());
    }
    for dir in config.log.directories().iter().chain(&config.node.metadata_log_dir) {
        let identity = Path::new(dir).join("meta.properties");
        // The directory may be open to all while its files are another user's.
        let nearest =
            Path::new(dir).ancestors().find(|path| matches!(files.try_exists(path), Ok(true)));
        let Some(volume) = nearest else { continue };
        let Some(owner) =
            [&*identity, volume].into_iter().find_map(process::foreign_owner_if_unwritable)
        else {
            continue;
        };
        let (user, group) = process::user_and_group();
        let shown = volume.display();
        let failure = Failure::runtime(format!(
            "user {user} may not write to the data directory: `{shown}` belongs to user {owner}"
        ));
        let mounts = ottla_base::env::container::mount_points(files);
        let is_mounted = mounts.iter().any(|it| it.parent().is_some() && volume.starts_with(it));
        return Err(failure.at(dir).hint(match is_mounted {
            true => format!(
                "run `chown -R {user}:{group} {shown}` as root in a container with this volume, or \
                 start this one with `--user {owner}`"
            ),
            false => "mount a volume there, or leave `log.dirs` at /var/lib/kafka/data".to_owned(),
        }));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_passes_the_health_check_for_two_minutes_while_its_name_is_unknown() {
        // The simulated network knows every name, so this one cannot be parsed.
        for (address, expected) in [("kafka-1:9093", [false; 3]), ("", [false, true, false])] {
            let env = Env::simulated(0);
            env.files.create_dir_all("/tmp".as_ref()).unwrap();
            let is_healthy_after = async |seconds| {
                env.clock.sleep(Duration::from_secs(seconds)).await;
                is_awaiting_name(&env.files)
            };
            let checks = async {
                [is_healthy_after(2).await, is_healthy_after(2).await, is_healthy_after(120).await]
            };
            let (seen, ()) = tokio::join!(checks, vouch_for_unnamed_node(&env, address));
            assert_eq!(seen, expected, "{address}");
        }
    }
}
