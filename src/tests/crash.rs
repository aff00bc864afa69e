//! The main job, on the real binary: produce, consume in a group, `kill -9`, and start again.

use std::ops::Range;
use std::path::Path;

use crate::common::run_tool;
use crate::local_cluster::Process;

struct Broker {
    process: Process,
    bootstrap: String,
}

impl Broker {
    fn start(dir: &Path) -> Self {
        let mut process = Process::spawn("--port 0 --set group.initial.rebalance.delay.ms=0", dir);
        let bootstrap = process.ready_line()["bootstrap"].as_str().unwrap().to_owned();
        Self { process, bootstrap }
    }

    fn kill(mut self) {
        self.process.0.kill().unwrap();
        let status = self.process.0.wait().unwrap();
        // A signal leaves no code, and on Windows a kill leaves 1.
        assert_eq!(status.code(), cfg!(windows).then_some(1));
    }

    fn produce(&self, numbers: Range<usize>) {
        run_tool(&self.bootstrap, "console-producer --topic orders", &orders(numbers));
    }

    /// The timeout ends a consumer that waits for lost records.
    fn consume(&self, group: &str, count: usize) -> String {
        let arguments = format!(
            "console-consumer --topic orders --group {group} --from-beginning \
             --max-messages {count} --timeout-ms 120000"
        );
        run_tool(&self.bootstrap, &arguments, "")
    }

    /// The group's committed offset, the end of the log, and the lag.
    fn offsets(&self, group: &str) -> Vec<String> {
        let arguments = format!("consumer-groups --describe --group {group}");
        let table = run_tool(&self.bootstrap, &arguments, "");
        let row = table.lines().find(|line| line.starts_with(group)).expect(&table);
        row.split_whitespace().skip(3).take(3).map(str::to_owned).collect()
    }
}

fn orders(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("order {number}\n")).collect()
}

#[test]
fn records_and_a_groups_offsets_survive_kill_9() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    run_tool(&broker.bootstrap, "topics --create --topic orders", "");
    broker.produce(0..600);
    assert_eq!(broker.consume("billing", 400), orders(0..400));
    broker.produce(600..1000);
    broker.kill();

    let broker = Broker::start(dir.path());
    assert_eq!(broker.offsets("billing"), ["400", "1000", "600"]);
    broker.produce(1000..1100);
    assert_eq!(broker.consume("billing", 700), orders(400..1100));
    assert_eq!(broker.consume("audit", 1100), orders(0..1100));
    broker.process.terminate();
}
