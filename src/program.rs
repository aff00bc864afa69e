//! The `ottla` process: parses the command line, sets up what is process-wide (logger, panic hook,
//! signals, allocator), runs a node or a local cluster until a signal arrives, and chooses the exit
//! code.

use std::convert::Infallible;
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};
use std::panic::PanicHookInfo;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::Level;

use crate::VERSION;
use crate::cli::{self, Command, Launch, ProcessContext};
use ottla_base::common::Failure;
use ottla_base::env::{
    BackgroundWriter, Clock, Env, Files, Net, Random, Signals, Tasks, descriptors, heap, if_found,
    process,
};
use ottla_base::telemetry::init_logging;
use ottla_node::{
    ExitReason, Lifecycle, LocalCluster, MemoryBudget, Node, NodeError, NodeOptions, Runtimes,
    SHUTDOWN_GRACE,
};
use ottla_vendors::{image, redpanda::RedpandaPorts, registry_service::RegistryService};

/// How long the exiting process waits for its remaining output to be read.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Writers that keep the broker serving, and let it exit, even if nothing reads its output.
struct StandardStreams {
    stdout: BackgroundWriter,
    stderr: BackgroundWriter,
}

impl StandardStreams {
    fn open() -> io::Result<Self> {
        let on_loss =
            |lines| tracing::error!(lines, "log lines were lost: stderr was not being read");
        let stdout = BackgroundWriter::new("ottla-stdout", io::stdout(), |_| {})?;
        Ok(Self { stdout, stderr: BackgroundWriter::new("ottla-stderr", io::stderr(), on_loss)? })
    }
}

/// The binary's `main`. It is public only because the binary is a crate of its own.
pub fn run_program() -> ExitCode {
    heap::tune_for_address_space_limit();
    #[cfg(feature = "tools")]
    if let Some(code) = ottla_tools::dispatch(&std::env::args_os().collect::<Vec<_>>()) {
        return code;
    }
    descriptors::grow_table();
    let streams = match StandardStreams::open() {
        Ok(streams) => streams,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{}", runtime_failure(error));
            return ExitCode::FAILURE;
        }
    };
    let code = run_command(&streams).unwrap_or_else(|failure| {
        streams.stderr.write(format!("{failure}\n").as_bytes());
        ExitCode::from(failure.exit_code)
    });
    streams.stdout.flush(FLUSH_TIMEOUT);
    streams.stderr.flush(FLUSH_TIMEOUT);
    code
}

fn run_command(streams: &StandardStreams) -> Result<ExitCode, Failure> {
    let context = ProcessContext::current(Files::Real, &Random::Os);
    match cli::parse(std::env::args_os(), &context)? {
        Command::Run(launch) => return run_until_signal(launch, streams),
        Command::RegistryService(service) => run_registry_service(&service, streams)?,
        Command::Healthcheck { bootstrap } => {
            run_client(async |env| cli::healthcheck(env, &bootstrap).await)?;
        }
        Command::Test(call) => run_client(async |env| call.run(env).await)?,
        Command::Daemon { arguments, log } => {
            process::spawn_daemon(&arguments, &log).map_err(|error| {
                Failure::runtime(format!("cannot start in the background: {error}"))
                    .at(log.display())
                    .hint("LOG_DIR names the directory of this file")
            })?;
        }
        Command::WriteConfig { path, text } => {
            // A bare file name has no directory, which writing must sync.
            let write = |path: PathBuf| Files::Real.write_private(&path, text.expose().as_bytes());
            Files::Real.absolute(&path).and_then(write).map_err(|error| {
                Failure::runtime(format!("cannot write the settings: {error}")).at(path.display())
            })?;
        }
        Command::Show(text) => show(&text)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn show(text: &str) -> Result<(), Failure> {
    let mut stdout = io::stdout();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        // A reader that has seen enough is no failure.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::runtime(format!("cannot write to stdout: {error}")))
        }
        _ => Ok(()),
    }
}

/// Runs the node on the control thread while this thread waits for signals, so that a hanging disk
/// cannot keep the process from reacting to one.
fn run_until_signal(launch: Launch, streams: &StandardStreams) -> Result<ExitCode, Failure> {
    let Runtimes { data, control, env } = set_up_process(&launch.options, &streams.stderr)?;
    let signals = data.block_on(async { watch_signals() })?;
    if launch.stops_with_stdin {
        process::terminate_at_end_of_stdin(2 * SHUTDOWN_GRACE).map_err(runtime_failure)?;
    }
    let lifecycle = Arc::new(Lifecycle::default());
    let ephemeral_dir = launch.options.ephemeral_dir();
    // Exiting at once would leave an ephemeral directory behind.
    let may_interrupt_startup = ephemeral_dir.is_none();
    let (result_sender, result) = oneshot::channel();
    let node = run_server(launch, env, lifecycle.clone(), streams.stdout.clone());
    Runtimes::control_thread()
        // The receiver is gone if a signal has interrupted the node.
        .spawn(move || _ = result_sender.send(control.block_on(node)))
        .map_err(runtime_failure)?;
    let clock = Clock::real();
    let exit =
        data.block_on(lifecycle.wait_for_exit(signals, &clock, result, may_interrupt_startup));
    if !matches!(exit, ExitReason::Finished(_)) {
        // The node is still running and would mistake the loss of its runtime for a failure.
        std::mem::forget(data);
    } else if let Some(dir) = ephemeral_dir {
        // A task that is still running would take its loss for a failure of the disk.
        data.shutdown_timeout(SHUTDOWN_GRACE);
        if let Err(error) = if_found(Files::Real.remove_dir_all(&dir)) {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove the ephemeral directory");
        }
    } else {
        data.shutdown_background();
    }
    match exit {
        ExitReason::Finished(Ok(Ok(()))) => Ok(ExitCode::SUCCESS),
        ExitReason::Finished(Ok(Err(failure))) => Err(failure),
        ExitReason::Finished(Err(_)) => Err(NodeError::Panic.into_failure()),
        ExitReason::StartupInterrupted(signal) => {
            tracing::info!("{signal} interrupted startup; the next startup resumes it");
            Ok(ExitCode::SUCCESS)
        }
        ExitReason::ShutdownInterrupted(signal) => {
            tracing::warn!("{signal} interrupted shutdown; the next startup recovers the logs");
            Ok(ExitCode::from(signal.exit_code()))
        }
    }
}

fn run_registry_service(
    service: &RegistryService,
    streams: &StandardStreams,
) -> Result<(), Failure> {
    start_logging("info", &streams.stderr)?;
    descriptors::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(runtime_failure)?;
    let result = runtime.block_on(async {
        let (env, mut signals) = (Env::real(Net::default(), Tasks::current()), watch_signals()?);
        let _ports = tokio::select! {
            ports = service.start(&env) => ports?,
            _ = signals.next() => return Ok(()),
        };
        streams.stdout.write(RegistryService::READY_LINE.as_bytes());
        signals.next().await;
        Ok(())
    });
    // A lookup may still hang.
    runtime.shutdown_background();
    result
}

fn watch_signals() -> Result<Signals, Failure> {
    Signals::install()
        .map_err(|error| Failure::runtime(format!("cannot watch for signals: {error}")))
}

fn start_logging(filter: &str, stderr: &BackgroundWriter) -> Result<(), Failure> {
    let log_output = stderr.clone();
    // An error may be the last line before an abort, so it must not stay in the queue.
    let write_line = move |level, line: &[u8]| match level {
        Level::ERROR => log_output.write_through(line),
        _ => log_output.write(line),
    };
    init_logging(filter, io::stderr().is_terminal(), write_line)
        .map_err(|error| Failure::usage(error).at("ottla.log.filter"))?;
    tracing::info!("Ottla {VERSION} is starting");
    Ok(())
}

fn set_up_process(options: &NodeOptions, stderr: &BackgroundWriter) -> Result<Runtimes, Failure> {
    start_logging(&options.config.ottla.log_filter, stderr)?;
    if options.config.holds_secrets()
        && let Err(error) = process::forbid_core_dumps()
    {
        tracing::warn!(%error, "cannot turn core dumps off; one would contain passwords and keys");
    }
    descriptors::raise_limit();
    let budget = MemoryBudget::from_config(&options.config, &Files::Real);
    if let Some(ceiling_bytes) = budget.process_ceiling_bytes() {
        heap::tune_for_ceiling(ceiling_bytes);
    }
    let stderr = stderr.clone();
    std::panic::set_hook(Box::new(move |panic| exit_for_lack_of_threads(panic, &stderr)));
    let runtimes = Runtimes::new(&options.config).map_err(runtime_failure)?;
    std::panic::set_hook(Box::new(|panic| tracing::error!(%panic, "panic")));
    Ok(runtimes)
}

/// What the process runs.
enum Server {
    Node(Box<Node>),
    Cluster(Box<LocalCluster>),
}

impl Server {
    async fn start(options: NodeOptions, env: Env) -> Result<Self, NodeError> {
        Ok(match options.config.ottla.brokers {
            None => Self::Node(Box::new(Node::start(options, env).await?)),
            Some(_) => Self::Cluster(Box::new(LocalCluster::start(options, env).await?)),
        })
    }

    fn addresses(&self) -> Vec<std::net::SocketAddr> {
        match self {
            Self::Node(node) => vec![node.address()],
            Self::Cluster(cluster) => cluster.addresses().to_vec(),
        }
    }

    /// What it does, as part of a sentence.
    fn service(&self) -> String {
        match self {
            Self::Node(node) => match node.advertised_address() {
                Some(address) => format!("serves clients at {address}"),
                None => format!("is a controller at {}", node.address()),
            },
            Self::Cluster(cluster) => {
                format!("serves clients at {}", cluster.nodes().bootstrap_servers())
            }
        }
    }

    fn ready_line(&self) -> String {
        match self {
            Self::Node(node) => node.ready_line(),
            Self::Cluster(cluster) => cluster.ready_line(),
        }
    }

    async fn shut_down(self) -> Result<(), NodeError> {
        match self {
            Self::Node(node) => node.shut_down(SHUTDOWN_GRACE).await,
            Self::Cluster(cluster) => cluster.shut_down().await,
        }
    }
}

async fn run_server(
    launch: Launch,
    env: Env,
    lifecycle: Arc<Lifecycle>,
    stdout: BackgroundWriter,
) -> Result<(), Failure> {
    let options = *launch.options;
    options.log_notices();
    let directories = absolute_paths(options.config.log.directories(), &env.files);
    let is_image = options.is_image;
    let (node_id, is_broker) = (options.config.node.node_id, options.config.node.has_broker_role());
    let protocol = options.config.listeners.first_protocol();
    let voter_address = options.config.own_quorum_address().filter(|_| is_image);
    let vouching = async {
        if let Some(address) = voter_address {
            image::vouch_for_unnamed_node(&env, &address).await;
        }
        std::future::pending::<Infallible>().await
    };
    let server = tokio::select! {
        biased;
        server = Server::start(options, env.clone()) => server.map_err(NodeError::into_failure)?,
        // A node of several may wait for its quorum for ever.
        () = lifecycle.wait_for_stop_request() => return Ok(()),
        never = vouching => match never {},
    };
    let ports = match (&launch.redpanda_ports, &server) {
        (Some(ports), Server::Node(node)) if is_broker => ports.open(node.broker(), is_image),
        _ => Ok(Vec::new()),
    };
    if let Err(failure) = ports {
        let _ = server.shut_down().await;
        return Err(failure);
    }
    if lifecycle.mark_running() {
        tracing::info!("Ottla {VERSION} {} and keeps its data in {directories}", server.service());
        let unfenced_line = is_broker.then(|| unfenced_line(node_id));
        if !is_image && let Some(line) = &unfenced_line {
            tracing::info!(target: "ottla::node", "{line}");
        }
        if is_image {
            image::publish_addresses(&env.files, &server.addresses(), protocol);
            stdout.write(image::ready_lines(node_id, unfenced_line.as_deref()).as_bytes());
        }
        if launch.redpanda_ports.is_some() {
            stdout.write(RedpandaPorts::READY_LINES.as_bytes());
        }
        stdout.write(format!("{}\n", server.ready_line()).as_bytes());
    }
    tokio::select! {
        () = lifecycle.wait_for_stop_request() => {}
        () = heap::trim_periodically(&env) => {}
    }
    tracing::info!("stopping");
    drop(ports);
    server.shut_down().await.map_err(NodeError::into_failure)
}

fn absolute_paths(paths: &[String], files: &Files) -> String {
    let absolute = |path: &String| files.absolute(path.as_ref()).unwrap_or_else(|_| path.into());
    let paths: Vec<_> = paths.iter().map(|path| absolute(path).display().to_string()).collect();
    paths.join(", ")
}

/// The line with which Kafka's log announces that the broker serves clients.
fn unfenced_line(node_id: i32) -> String {
    format!(
        "[BrokerLifecycleManager id={node_id}] The broker has been unfenced. Transitioning from \
         RECOVERY to RUNNING."
    )
}

/// Runs a command that asks a broker, and prints its answer.
fn run_client<T: Display>(
    ask: impl AsyncFnOnce(&Env) -> Result<T, Failure>,
) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(runtime_failure)?.block_on(async {
        let env = Env::real(Net::default(), Tasks::current());
        let answer = ask(&env).await?;
        // A reader that has seen enough is no failure.
        let _ = writeln!(io::stdout(), "{answer}");
        Ok(())
    })
}

/// Tokio panics when the system refuses one of its first threads. Unwinding would wait forever for
/// the threads that did start, so the process exits here. No file has been opened yet.
#[expect(clippy::disallowed_methods, reason = "a panic hook cannot return to main")]
fn exit_for_lack_of_threads(panic: &PanicHookInfo<'_>, stderr: &BackgroundWriter) {
    let reason = panic.payload().downcast_ref::<String>().map_or("no thread", String::as_str);
    let failure = runtime_failure(io::Error::new(io::ErrorKind::WouldBlock, reason));
    stderr.write(format!("{failure}\n").as_bytes());
    stderr.flush(FLUSH_TIMEOUT);
    std::process::exit(failure.exit_code.into());
}

fn runtime_failure(error: io::Error) -> Failure {
    NodeError::Runtime(error).into_failure()
}
