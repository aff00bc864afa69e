//! The whole life of the process: arguments, two runtimes, a node, a signal, an orderly end.

use std::io::{self, IsTerminal as _};
use std::panic::PanicHookInfo;
use std::process::ExitCode;
use std::time::Duration;

use ottla::cli::{self, Command, Failure, Run, Surroundings};
use ottla::env::{
    Clock, Env, Files, Net, Outlet, Random, Signals, Tasks, descriptors, heap, process,
};
use ottla::node::{End, Life, MemoryBudget, Node};
use ottla::telemetry::init_logging;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tracing::Level;

/// How long connections may take to finish what they have started.
const GRACE: Duration = Duration::from_secs(5);
/// How long the end waits for whoever reads what is said.
const LAST_WORDS: Duration = Duration::from_secs(1);
/// The stack that a main thread has.
const STACK_BYTES: usize = 8 << 20;

/// Standard output and error: nobody may be reading, which is no reason not to serve or to end.
struct Streams {
    out: Outlet,
    err: Outlet,
}

impl Streams {
    fn open() -> io::Result<Self> {
        let lost = |lines| tracing::error!(lines, "log lines were lost, nobody took them");
        let out = Outlet::new("ottla-stdout", io::stdout(), |_| {})?;
        Ok(Self { out, err: Outlet::new("ottla-stderr", io::stderr(), lost)? })
    }
}

fn main() -> ExitCode {
    heap::fit_address_space();
    #[cfg(feature = "tools")]
    if let Some(code) = ottla::tools::dispatch(&std::env::args_os().collect::<Vec<_>>()) {
        return code;
    }
    let streams = match Streams::open() {
        Ok(streams) => streams,
        Err(error) => {
            let _ = io::Write::write_all(&mut io::stderr(), told(&no_runtime(error)).as_bytes());
            return ExitCode::FAILURE;
        }
    };
    let around = Surroundings::of_process(Files::Real, &Random::Os);
    let done = match cli::parse(std::env::args_os(), &around) {
        Ok(Command::Run(run)) => with_runtimes(*run, &streams),
        Ok(Command::Healthcheck { bootstrap }) => healthcheck(&bootstrap, &streams.out),
        Ok(Command::Daemon { arguments, log }) => match process::spawn_daemon(&arguments, &log) {
            Ok(()) => Ok(ExitCode::SUCCESS),
            Err(error) => Err(Failure::failed(format!("cannot start in the background: {error}"))
                .at(log.display())
                .hint("LOG_DIR names the directory of this file")),
        },
        Ok(Command::Show(text)) => {
            streams.out.write(text.as_bytes());
            Ok(ExitCode::SUCCESS)
        }
        Err(failure) => Err(failure),
    };
    let code = done.unwrap_or_else(|failure| {
        streams.err.write(told(&failure).as_bytes());
        ExitCode::from(failure.exit_code)
    });
    streams.out.flush(LAST_WORDS);
    streams.err.flush(LAST_WORDS);
    code
}

fn told(failure: &Failure) -> String {
    format!("{failure}\n")
}

/// Clients are served by the data runtime; quorum, controller and the node's start and stop run on
/// the control runtime, a thread of its own, so that no disk keeps this one from a signal.
fn with_runtimes(run: Run, streams: &Streams) -> Result<ExitCode, Failure> {
    let err = streams.err.clone();
    // What follows an error may be the end of the process.
    let write = move |level, line: &[u8]| match level {
        Level::ERROR => err.write_through(line),
        _ => err.write(line),
    };
    init_logging(&run.config.ottla.log_filter, io::stderr().is_terminal(), write)
        .map_err(|error| Failure::wrong_use(error).at("ottla.log.filter"))?;
    descriptors::raise_limit();
    let err = streams.err.clone();
    std::panic::set_hook(Box::new(move |panic| end_without_threads(panic, &err)));
    let data = data_runtime(MemoryBudget::of(&run.config, &Files::Real)).map_err(no_runtime)?;
    let control = Builder::new_current_thread().enable_all().build().map_err(no_runtime)?;
    let tasks = Tasks::new(data.handle().clone(), control.handle().clone());
    std::panic::set_hook(Box::new(|panic| tracing::error!(%panic, "panic")));
    let signals = data.block_on(async { Signals::watch(&Files::Real) }).map_err(no_signal)?;
    let life = std::sync::Arc::new(Life::default());
    // A directory that is to go with the process goes with an orderly end.
    let may_cut_start = !run.is_ephemeral;
    let (tell, ended) = oneshot::channel();
    let (mine, out) = (life.clone(), streams.out.clone());
    let node = move || {
        let outcome = control.block_on(live(run, tasks, &mine, &out));
        // Nobody waits for a node whose end was cut.
        let _ = tell.send(outcome);
    };
    let thread = std::thread::Builder::new().name("ottla-control".to_owned());
    thread.stack_size(STACK_BYTES).spawn(node).map_err(no_runtime)?;
    let end = data.block_on(life.until_end(signals, &Clock::real(), ended, may_cut_start));
    if matches!(end, End::Ended(_)) {
        data.shutdown_background();
    } else {
        // The node is still at work, and would take the end of its runtime for a failure.
        std::mem::forget(data);
    }
    match end {
        End::Ended(Ok(outcome)) => outcome.map(|()| ExitCode::SUCCESS),
        End::Ended(Err(_)) => Err(Failure::failed("the node has panicked, see the log")),
        End::CutStart(signal) => {
            tracing::info!("{signal} during the start: ended, the next start goes on from there");
            Ok(ExitCode::SUCCESS)
        }
        End::CutStop(signal) => {
            tracing::warn!("{signal} during the stop: ended at once, the next start recovers");
            Ok(ExitCode::from(signal.exit_code()))
        }
    }
}

fn data_runtime(budget: MemoryBudget) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if let Some(ceiling) = budget.ceiling_bytes {
        heap::fit_ceiling(ceiling);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        if let Some(threads) = budget.thread_limit(cores) {
            builder.worker_threads(threads);
        }
    }
    builder.thread_name("ottla-data").enable_all().build()
}

async fn live(run: Run, tasks: Tasks, life: &Life, out: &Outlet) -> Result<(), Failure> {
    let backlog = run.config.network.socket_listen_backlog_size.max(1) as u32;
    let net = Net::Real { backlog };
    let (clock, random, files) = (Clock::real(), Random::Os, Files::Real);
    let env = Env { clock, random, files, net, tasks };
    run.notices.tell();
    let (is_image, node_id) = (run.is_image, run.config.node.node_id);
    let node = Node::start(run, env.clone()).await.map_err(|error| error.into_failure())?;
    if life.serves() {
        if is_image {
            cli::image::publish_address(&env.files, node.address());
            out.write(cli::image::ready_lines(node_id).as_bytes());
        } else {
            node.tell_running();
        }
        out.write(format!("{}\n", node.ready_line()).as_bytes());
    }
    tokio::select! {
        () = life.is_to_end() => {}
        () = heap::give_back(&env) => {}
    }
    tracing::info!("stopping");
    node.shut_down(GRACE).await.map_err(|error| error.into_failure())
}

fn healthcheck(bootstrap: &str, out: &Outlet) -> Result<ExitCode, Failure> {
    let runtime: Runtime =
        Builder::new_current_thread().enable_all().build().map_err(no_runtime)?;
    runtime.block_on(async {
        let (clock, random, files) = (Clock::real(), Random::Os, Files::Real);
        let env = Env { clock, random, files, net: Net::default(), tasks: Tasks::current() };
        let answer = cli::healthcheck(&env, bootstrap).await?;
        out.write(format!("{answer}\n").as_bytes());
        Ok(ExitCode::SUCCESS)
    })
}

/// Tokio panics when the system refuses one of its first threads. Unwinding would wait for ever for
/// those that did start, so the process ends here; nothing has been opened yet.
#[expect(clippy::disallowed_methods, reason = "a panic hook cannot return to main")]
fn end_without_threads(panic: &PanicHookInfo<'_>, err: &Outlet) {
    let reason = panic.payload().downcast_ref::<String>().map_or("no thread", String::as_str);
    let failure = no_runtime(io::Error::new(io::ErrorKind::WouldBlock, reason));
    err.write(told(&failure).as_bytes());
    err.flush(LAST_WORDS);
    std::process::exit(failure.exit_code.into());
}

fn no_runtime(error: io::Error) -> Failure {
    let failure = Failure::failed(format!("cannot start the runtime: {error}"));
    match error.kind() {
        io::ErrorKind::WouldBlock => {
            failure.hint("raise the limit on processes (`ulimit -u`, `pids.max`) or on memory")
        }
        _ => failure,
    }
}

fn no_signal(error: io::Error) -> Failure {
    Failure::failed(format!("cannot watch for signals: {error}"))
}
