//! The image, built around the binary under test and started as its users start it. Lives here: the call
//! of the scripts. The tests are in the folders `containers/` and `containers-more/`.

use crate::folder::Folder;
use crate::folder::script::Script;
use crate::places::Places;
use crate::verdict::Test;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(1800);

pub fn run(places: &Places) -> Result<Vec<Test>, String> {
    script(places, &Folder::built_in(places, "containers"), Vec::new())
}

pub fn run_more(places: &Places) -> Result<Vec<Test>, String> {
    script(places, &Folder::built_in(places, "containers-more"), Vec::new())
}

/// Spoils the image in several ways, each of which a test of the folder has to name.
pub fn notices(places: &Places, folder: &Folder) -> Result<Vec<Test>, String> {
    script(places, folder, vec!["--self-check".into()])
}

fn script(places: &Places, folder: &Folder, more: Vec<String>) -> Result<Vec<Test>, String> {
    let binary = std::path::absolute(places.ottla()).map_err(|e| e.to_string())?;
    let script = Script {
        places,
        folder,
        // These scripts start their own brokers, so they get the binary in place of an address.
        bootstrap: binary.display().to_string(),
        more,
        broker_ctl: "false".into(),
        label: "ottla".into(),
        limit: LIMIT,
    };
    script.run(|_| false)
}
