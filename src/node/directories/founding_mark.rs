//! `.ottla_founding` names the founding of the cluster that a log directory has served. Two clusters
//! may have been given the same id, and the logs of one must not be taken for those of the other.

use std::io::ErrorKind;
use std::path::Path;

use uuid::Uuid;

use crate::NodeError;
use ottla_base::env::Files;

const FILE_NAME: &str = ".ottla_founding";
const FILE_BYTES_MAX: u64 = 256;

/// The id stands twice, so that a flipped byte is not taken for another founding.
fn encode(id: Uuid) -> String {
    format!("{id}\n{id}\n")
}

/// `None` if the file is missing or damaged.
pub fn read(files: &Files, dir: &Path) -> Result<Option<Uuid>, NodeError> {
    match files.read_bounded(&dir.join(FILE_NAME), FILE_BYTES_MAX) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::FileTooLarge) => {
            Ok(None)
        }
        result => result.map(|content| decode(&content)).map_err(NodeError::directory(dir)),
    }
}

fn decode(content: &[u8]) -> Option<Uuid> {
    let id = Uuid::try_parse_ascii(content.split(|byte| *byte == b'\n').next()?).ok()?;
    (content == encode(id).as_bytes()).then_some(id)
}

/// A failure costs only the check, and the next startup tries again.
pub fn write(files: &Files, dir: &Path, id: Uuid) {
    if read(files, dir).is_ok_and(|stored| stored != Some(id))
        && let Err(error) = files.write_atomic(&dir.join(FILE_NAME), encode(id).as_bytes())
    {
        tracing::warn!(dir = %dir.display(), %error, "cannot write `{FILE_NAME}`");
    }
}

/// For a node that founds a cluster on directories that it takes over from Kafka. There usually is no file.
pub fn remove(files: &Files, dir: &Path) {
    let _ = files.remove_file(&dir.join(FILE_NAME));
}
