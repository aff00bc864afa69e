//! The command line of `compat-tests/run`.

use crate::broker::BrokerKind;
use crate::suite::{Suite, Tier};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Runs on Ottla and compares with Kafka's results.
    Ottla,
    /// Runs on Kafka and records the results.
    Oracle,
    /// Verifies that the suites fail on a dead port and on corrupted responses from this broker.
    SelfCheck(BrokerKind),
}

#[derive(Debug)]
pub struct Options {
    pub mode: Mode,
    pub tier: Tier,
    only: Vec<String>,
}

const USAGE: &str =
    "usage: compat-tests/run [--all|--long] [--only NAME]... [--oracle|--self-check]
  without arguments   runs the suites that CI runs
  --all, --long       adds the slower suites; --long adds the longest too
  --only NAME         runs only this suite; prints NOT RUN for the rest and exits 3
  --oracle            runs Apache Kafka instead and records or verifies oracle.json
  --self-check        verifies that each suite fails on corrupted responses and on a dead port
                      (with --oracle, Kafka's responses are corrupted instead of Ottla's)";

impl Options {
    pub fn parse(args: &[String]) -> Result<Options, String> {
        let mut options = Options { mode: Mode::Ottla, tier: Tier::Ci, only: Vec::new() };
        let mut oracle = false;
        let mut self_check = false;
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--all" => options.tier = Tier::All,
                "--long" => options.tier = Tier::Long,
                "--oracle" => oracle = true,
                "--self-check" => self_check = true,
                "--only" => {
                    let names = args.next().ok_or("--only needs the name of a suite")?;
                    options.only.extend(names.split(',').map(String::from));
                }
                other => return Err(format!("unknown option `{other}`\n{USAGE}")),
            }
        }
        options.mode = match (self_check, oracle) {
            (true, true) => Mode::SelfCheck(BrokerKind::Kafka),
            (true, false) => Mode::SelfCheck(BrokerKind::Ottla),
            (false, true) => Mode::Oracle,
            (false, false) => Mode::Ottla,
        };
        Ok(options)
    }

    pub fn is_partial(&self) -> bool {
        !self.only.is_empty()
    }

    pub fn select_suites<'a>(&self, suites: &'a [Suite]) -> Result<Vec<&'a Suite>, String> {
        let find_suite = |name: &str| suites.iter().find(|suite| suite.dir.name == name);
        if self.is_partial() {
            let names = suites.iter().map(|s| s.dir.name.as_str()).collect::<Vec<_>>().join(", ");
            let selected = self.only.iter().map(|name| {
                find_suite(name).ok_or(format!("unknown suite `{name}`; choose from {names}"))
            });
            return selected.collect();
        }
        Ok(suites.iter().filter(|suite| suite.tier <= self.tier).collect())
    }
}
