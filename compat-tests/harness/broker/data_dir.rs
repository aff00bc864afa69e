//! Inspects partition 0 of a topic in a broker's data directory.

use std::path::Path;

/// Returns the sorted file names, or nothing if the partition has no directory.
pub fn list_files(data: &Path, topic: &str) -> Vec<String> {
    let entries =
        std::fs::read_dir(data.join(format!("{topic}-0"))).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().to_string()).collect();
    names.sort_unstable();
    names
}

/// Returns the base offsets of the segment files with the given suffix, in ascending order.
pub fn list_base_offsets(data: &Path, topic: &str, suffix: &str) -> Vec<i64> {
    let names = list_files(data, topic);
    names.iter().filter_map(|name| name.strip_suffix(suffix)?.parse().ok()).collect()
}

/// Returns the partition's offset in the checkpoint file `file`.
pub fn read_checkpoint(data: &Path, file: &str, topic: &str) -> Option<i64> {
    let text = std::fs::read_to_string(data.join(file)).ok()?;
    let prefix = format!("{topic} 0 ");
    text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}
