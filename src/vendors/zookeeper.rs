//! Finds out who is at the addresses of an empty broker's `zookeeper.connect`. It asks with `srvr`,
//! the one word that a real ZooKeeper answers by default.
//!
//! The broker runs alone only on an answer. A name or a service that is late says nothing, and each
//! broker that went on without it would found a cluster of its own.

use std::convert::Infallible;
use std::future::pending;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::image::look_up;
use ottla_base::common::{Failure, HostAndPort, RetryBackoff};
use ottla_base::env::{Dialer, Env, Net, Signals, Tasks, TerminationSignal};
use ottla_config::{BrokerConfig, ZooKeeperConnect};
use ottla_node::NodeError;

/// The image's `zookeeper-server-start` leaves this file where it has started nothing.
const NO_ZOOKEEPER_MARK: &str = "/tmp/.ottla-no-zookeeper";
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(5);
const ANNOUNCEMENT_DELAY: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(250);
const ANSWER_BYTES_MAX: u64 = 4096;

/// What an address leads to, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
enum Finding {
    #[error("is Ottla's controller")]
    Controller,
    #[error("is a real ZooKeeper or another program")]
    Stranger,
    #[error("is this broker's own host, where a script has started no ZooKeeper")]
    OwnHost,
    #[error("does not resolve")]
    NoName,
    #[error("does not answer")]
    Silence,
}

/// What the broker's settings say about the wait.
#[derive(Clone, Copy)]
struct Patience {
    timeout: Duration,
    is_throwaway: bool,
}

/// Returns `None` if the broker is to join, and else the warning with which it runs alone.
///
/// # Errors
/// Nobody has answered within `initial.broker.registration.timeout.ms`.
pub fn reason_to_run_alone(
    connect: &ZooKeeperConnect,
    config: &BrokerConfig,
) -> Result<Option<String>, Failure> {
    let timeout = config.node.initial_broker_registration_timeout;
    let patience = Patience { timeout, is_throwaway: config.throwaway().is_some() };
    let to_failure = |error| NodeError::Runtime(error).into_failure();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(to_failure)?;
    let finding = runtime.block_on(async {
        let env = Env::real(Net::default(), Tasks::current());
        tokio::select! {
            biased;
            Ok(signal) = signal_to_init() => {
                let mut failure = Failure::runtime(format!("{signal} interrupted startup"));
                failure.exit_code = signal.exit_code();
                Err(failure)
            }
            finding = ask_all(&env, &connect.addresses, patience) => Ok(finding),
            never = announce_wait(&env, connect, timeout) => match never {},
        }
    });
    // A lookup may still hang.
    runtime.shutdown_background();
    let (address, finding) = finding?;
    match finding {
        Finding::Controller => Ok(None),
        Finding::Stranger | Finding::OwnHost => Ok(Some(format!(
            "this broker runs alone, and will as long as it keeps its data, because {address} \
             {finding}. {}, and start the brokers empty",
            advice(connect)
        ))),
        Finding::NoName | Finding::Silence => {
            let reason = format!("{address} {finding}, and this broker has waited for {timeout:?}");
            Err(Failure::runtime(reason).at(&connect.origin).hint(advice(connect)))
        }
    }
}

/// Some ZooKeeper images need no variables, and nothing else tells their service from a broker.
fn advice(connect: &ZooKeeperConnect) -> String {
    let first = connect.addresses.iter().find_map(|address| HostAndPort::parse(address));
    let port = first.map(|address| format!(": {}", address.port)).unwrap_or_default();
    format!(
        "If this is the only broker, remove zookeeper.connect ({}). For one cluster of several, \
         give the ZooKeeper service Ottla's `image:` and the variable `ZOOKEEPER_CLIENT_PORT{port}`",
        connect.origin
    )
}

/// The first process of a container ignores the signals that it has no handler for. Any other is
/// ended by them.
async fn signal_to_init() -> io::Result<TerminationSignal> {
    if std::process::id() != 1 {
        return pending().await;
    }
    Ok(Signals::install()?.next().await)
}

/// The logger does not exist yet, because it depends on the settings.
async fn announce_wait(env: &Env, connect: &ZooKeeperConnect, timeout: Duration) -> Infallible {
    env.clock.sleep(ANNOUNCEMENT_DELAY).await;
    let (addresses, advice) = (connect.addresses.join(","), advice(connect));
    let _ = writeln!(
        io::stderr(),
        "waiting up to {timeout:?} for a controller at {addresses}. {advice}"
    );
    pending().await
}

/// Returns the address with the best finding. A quick stranger must not hide a late controller,
/// but a test cannot wait for one.
async fn ask_all(env: &Env, addresses: &[String], patience: Patience) -> (String, Finding) {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    for address in addresses {
        let (own_env, address, sender) = (env.clone(), address.clone(), sender.clone());
        env.tasks.spawn_control(async move {
            let finding = ask(&own_env, &address, patience).await;
            let _ = sender.send((address, finding));
        });
    }
    drop(sender);
    let mut best = (String::new(), Finding::Silence);
    let sufficient = if patience.is_throwaway { Finding::OwnHost } else { Finding::Controller };
    while best.1 > sufficient
        && let Some(next) = receiver.recv().await
    {
        if next.1 <= best.1 {
            best = next;
        }
    }
    best
}

async fn ask(env: &Env, address: &str, patience: Patience) -> Finding {
    let deadline = env.clock.deadline_in(patience.timeout);
    let mut backoff = RetryBackoff::default();
    loop {
        let finding = ask_once(env, address, patience).await;
        if !matches!(finding, Finding::NoName | Finding::Silence) || env.clock.now() >= deadline {
            return finding;
        }
        env.clock.sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
    }
}

async fn ask_once(env: &Env, address: &str, patience: Patience) -> Finding {
    let started_at = env.clock.now();
    let Some(resolved) = look_up(env, address).await else { return Finding::NoName };
    // The dialer's own look-up will take as long.
    let deadline = env.clock.deadline_in(ANSWER_WAIT_MAX + (env.clock.now() - started_at));
    let answer = env.clock.timeout_at(deadline, exchange(&Dialer::new(env), address)).await;
    // Testcontainers' modules name `localhost`, but so do brokers on the host's network.
    let expects_nobody = || {
        let has_mark = env.files.try_exists(NO_ZOOKEEPER_MARK.as_ref()).unwrap_or(false);
        (patience.is_throwaway || has_mark) && resolved.iter().any(|it| is_own(&env.net, it.ip()))
    };
    match answer.and_then(Result::ok).filter(|answer| !answer.is_empty()) {
        Some(answer) if answer.contains("Ottla") => Finding::Controller,
        Some(_) => Finding::Stranger,
        None if expects_nobody() => Finding::OwnHost,
        None => Finding::Silence,
    }
}

/// The other loopback addresses stand for other hosts where several nodes share a machine.
fn is_own(net: &Net, ip: IpAddr) -> bool {
    match ip.is_loopback() {
        true => ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST,
        false => net.bind(SocketAddr::new(ip, 0)).is_ok(),
    }
}

async fn exchange(dialer: &Dialer, address: &str) -> io::Result<String> {
    let mut stream = dialer.connect(address).await?;
    stream.write_all(b"srvr").await?;
    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn serve(env: &Env, port: u16, opens_at: u64, answer: &str) -> Infallible {
        if opens_at > 0 {
            env.clock.sleep(Duration::from_secs(opens_at)).await;
        }
        let socket = env.net.bind((Ipv4Addr::LOCALHOST, port).into()).unwrap();
        let listener = socket.listen().unwrap();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert_eq!(stream.read_u32().await.unwrap().to_be_bytes(), *b"srvr");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    }

    /// Asks `host`, where a server gives `answer` from the second `opens_at` on. Returns the finding
    /// and the seconds that it took.
    async fn ask_server(
        host: &str,
        opens_at: u64,
        answer: &str,
        is_throwaway: bool,
    ) -> (Finding, u64) {
        let env = Env::simulated(0);
        let patience = Patience { timeout: Duration::from_secs(60), is_throwaway };
        let start = env.clock.now();
        let address = format!("{host}:2181");
        tokio::select! {
            biased;
            never = serve(&env, 2181, opens_at, answer) => match never {},
            finding = ask(&env, &address, patience) => (finding, (env.clock.now() - start).as_secs()),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_waits_for_a_late_service_unless_a_test_has_named_its_own_host() {
        let (controller, real) =
            ("Zookeeper version: none, this is Ottla", "Zookeeper version: 3.8.4");
        #[rustfmt::skip]
        let table = [
            // host       opens  answer      throwaway
            ("127.0.0.2", 59,    controller, false, (Finding::Controller, 59)),
            ("127.0.0.2", 59,    controller, true,  (Finding::Controller, 59)),
            ("127.0.0.2", 62,    controller, false, (Finding::Silence, 60)),
            ("127.0.0.2", 0,     "",         false, (Finding::Silence, 60)),
            ("127.0.0.2", 3,     real,       false, (Finding::Stranger, 3)),
            ("localhost", 20,    controller, false, (Finding::Controller, 20)),
            ("localhost", 0,     controller, true,  (Finding::Controller, 0)),
            ("localhost", 1,     controller, true,  (Finding::OwnHost, 0)),
        ];
        for (host, opens_at, answer, is_throwaway, expected) in table {
            let finding = ask_server(host, opens_at, answer, is_throwaway).await;
            assert_eq!(finding, expected, "{host} {opens_at} {answer}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_controller_wins_over_a_real_zookeeper() {
        let env = Env::simulated(0);
        let patience = Patience { timeout: Duration::from_secs(60), is_throwaway: false };
        let addresses = ["localhost:2181".to_owned(), "localhost:2182".to_owned()];
        let (_, finding) = tokio::select! {
            biased;
            never = serve(&env, 2181, 0, "Zookeeper version: 3.8.4") => match never {},
            never = serve(&env, 2182, 20, "this is Ottla") => match never {},
            best = ask_all(&env, &addresses, patience) => best,
        };
        assert_eq!(finding, Finding::Controller);
    }
}
