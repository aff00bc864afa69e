//! The ways to install Ottla, tried by `install/run.sh`.

use crate::folder::Folder;
use crate::folder::script::Script;
use crate::places::Places;
use crate::verdict::Test;
use std::time::Duration;

/// The first run compiles Ottla three times, OpenSSL and librdkafka twice.
const LIMIT: Duration = Duration::from_secs(2 * 3600);

pub fn run(places: &Places) -> Result<Vec<Test>, String> {
    let script = Script {
        places,
        folder: &Folder::built_in(places, "install"),
        // The script starts its own brokers, so it takes the binary in the place of an address.
        bootstrap: places.ottla().display().to_string(),
        more: Vec::new(),
        broker_ctl: String::new(),
        label: "ottla".into(),
        limit: LIMIT,
    };
    script.run(|_| false)
}
