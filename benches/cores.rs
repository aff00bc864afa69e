//! How much more two cores serve than one (`cargo run --release -p benches -- cores`; needs taskset).
//!
//! Clients in the node's own process each produce to their own partition of one topic, and fetch
//! what they wrote. Two separate processes on a core each show what the machine allows.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Buf;
use ottla_base::env::{Clock, Dialer, Env, Net, Stream, Tasks};
use ottla_protocol::batch::Codec;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};

use crate::node::start_node;
use crate::support::{PRODUCE_VERSION, batch, fetch_frame, produce_frame};
use crate::{RECORD_BYTES, RECORDS};

const PARTITIONS: i32 = 32;
const RUNS: usize = 5;
const RUN_TIME: Duration = Duration::from_millis(500);

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// With a transport and the records of a batch as `args`, this is one run of the comparison.
pub fn run(args: &[String]) -> Result<(), String> {
    let outcome = match args {
        [transport, records] => serve(transport, records),
        _ => compare(),
    };
    outcome.map_err(|error| error.to_string())
}

fn compare() -> Outcome<()> {
    println!(
        "| transport | records a batch | requests/s on one core | two cores ÷ one | two processes ÷ one |"
    );
    println!("|---|---|---|---|---|");
    for (transport, records) in [("memory", 1), ("memory", RECORDS), ("TCP", 1), ("TCP", RECORDS)] {
        let start = |cores: &str| {
            let mut command = Command::new("taskset");
            command.args(["-c", cores]).arg(std::env::current_exe()?);
            command.args(["cores", transport, &records.to_string()]).stdout(Stdio::piped()).spawn()
        };
        let mut runs = Vec::new();
        for _ in 0..RUNS {
            let (one, two) = (rate_of(start("0")?)?, rate_of(start("0,1")?)?);
            let (first, second) = (start("0")?, start("1")?);
            runs.push([one, two / one, (rate_of(first)? + rate_of(second)?) / one]);
        }
        let [one, two, apart] = [0, 1, 2].map(|column| {
            runs.sort_by(|a, b| a[column].total_cmp(&b[column]));
            runs[RUNS / 2][column]
        });
        println!("| {transport} | {records} | {one:.0} | {two:.2} | {apart:.2} |");
    }
    Ok(())
}

fn rate_of(child: Child) -> Outcome<f64> {
    let output = String::from_utf8(child.wait_with_output()?.stdout)?;
    Ok(output.trim().parse().map_err(|_| "a run has failed")?)
}

/// Prints the requests a second, with a thread for each core that the process may use.
fn serve(transport: &str, records: &str) -> Outcome<()> {
    let (dir, records) = (tempfile::tempdir()?, records.parse()?);
    let net = match transport {
        "memory" => Net::Sim(Default::default()),
        _ => Net::Real { backlog: PARTITIONS as u32 },
    };
    tokio::runtime::Runtime::new()?.block_on(async {
        let node = start_node(dir.path(), PARTITIONS, net.clone(), Clock::real()).await?;
        let dialer = Dialer::new(&Env::real(net, Tasks::current()));
        let address = format!("127.0.0.1:{}", node.address().port());
        let mut streams = Vec::new();
        for _ in 0..PARTITIONS {
            streams.push(BufReader::new(dialer.connect(&address).await?));
        }
        let clock = Clock::real();
        let spawn = |(partition, stream)| {
            dialer.env().tasks.spawn_data(drive(stream, partition, records, clock.clone()))
        };
        let mut requests = 0;
        for client in Vec::from_iter((0..).zip(streams).map(spawn)) {
            requests += client.await??;
        }
        println!("{}", requests as f64 / clock.now().0.as_secs_f64());
        Ok(())
    })
}

/// Returns the number of its requests.
async fn drive(
    mut stream: BufReader<Stream>,
    partition: i32,
    records: usize,
    clock: Clock,
) -> Outcome<usize> {
    let batch = batch(records, RECORD_BYTES, Codec::NONE);
    let produce = produce_frame(PRODUCE_VERSION, partition, &batch);
    let (mut response, mut rounds) = (Vec::new(), 0);
    while clock.now().0 < RUN_TIME {
        for frame in [&produce, &fetch_frame(partition, (rounds * records) as i64, 1 << 20)] {
            let size = (frame.len() as u32).to_be_bytes();
            stream.write_all_buf(&mut Buf::chain(&size[..], &frame[..])).await?;
            response.resize(stream.read_u32().await? as usize, 0);
            stream.read_exact(&mut response).await?;
        }
        if response.len() < batch.len() {
            return Err("a fetch has not returned the batch".into());
        }
        rounds += 1;
    }
    Ok(2 * rounds)
}
