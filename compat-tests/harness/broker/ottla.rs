//! Runs Ottla the way users do: with a properties file and a data directory, waiting for the ready
//! line on stdout.

use super::settings::Settings;
use serde_json::Value;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

const HTTP_TIMEOUT: Duration = Duration::from_secs(120);
const CRASH_NOTE: &str = "the broker has ended unexpectedly";

/// Writes `server.properties`.
pub fn prepare(work_dir: &Path, settings: &Settings) -> Result<(), String> {
    let path = work_dir.join("server.properties");
    std::fs::write(&path, settings.to_properties()).map_err(|e| format!("{path:?}: {e}"))
}

pub fn command(binary: &Path, work_dir: &Path) -> Vec<String> {
    let text = |path: &Path| path.display().to_string();
    let config = text(&work_dir.join("server.properties"));
    let data = text(&work_dir.join("data"));
    let mut args = vec![text(binary), "--config".into(), config, "--http-port".into(), "0".into()];
    if !has_log_dirs_setting(work_dir) {
        args.extend(["--data-dir".into(), data]);
    }
    args
}

fn has_log_dirs_setting(work_dir: &Path) -> bool {
    let text = std::fs::read_to_string(work_dir.join("server.properties")).unwrap_or_default();
    text.lines().any(|line| line.starts_with("log.dirs="))
}

/// Whether the log contains a complete `ottla ready {"bootstrap":"host:port",…}` line. The address
/// in it is the advertised one and may not be reachable, so it is not used.
pub fn is_ready(log: &str) -> bool {
    let line = log.lines().find_map(|line| line.strip_prefix("ottla ready "));
    let ready = line.and_then(|line| serde_json::from_str::<Value>(line).ok());
    ready.is_some_and(|ready| ready["bootstrap"].is_string())
}

/// The HTTP address of the broker that was started last in `work_dir`.
pub fn http_address(work_dir: &Path) -> Result<String, String> {
    let log = std::fs::read_to_string(work_dir.join("log")).unwrap_or_default();
    let ready =
        log.lines().rev().find_map(|line| line.strip_prefix("ottla ready ")).unwrap_or_default();
    let ready: Value = serde_json::from_str(ready).map_err(|e| format!("the ready line: {e}"))?;
    let port = ready["http"].as_str().and_then(|address| address.rsplit(':').next());
    Ok(format!("127.0.0.1:{}", port.ok_or("the ready line names no HTTP port")?))
}

/// Returns the whole response, if its status is 200.
pub fn http_get(work_dir: &Path, path: &str) -> Result<String, String> {
    http_get_from(&http_address(work_dir)?, path)
}

pub fn http_get_from(address: &str, path: &str) -> Result<String, String> {
    let get = |mut stream: TcpStream| {
        stream.set_read_timeout(Some(HTTP_TIMEOUT))?;
        write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
        std::io::read_to_string(stream)
    };
    let response = TcpStream::connect(address).and_then(get).map_err(|e| format!("{path}: {e}"))?;
    match response.split(' ').nth(1).unwrap_or_default() {
        "200" => Ok(response),
        status => Err(format!("{path}: the status is {status}")),
    }
}

/// A signal leaves no line in the log, so this leaves one beside it.
pub fn note_crash(work_dir: &Path, status: ExitStatus) {
    let note = format!("{CRASH_NOTE}, with {status}\n");
    std::fs::write(work_dir.join("crash"), &note).expect(&note);
}

/// Returns the first panic or note of a crash in each file below `dir`. A handler's panic only
/// closes the connection, so a client that tries again hides it from its test.
pub fn find_crashes(dir: &Path) -> Result<Vec<String>, String> {
    let mut grep = Command::new("grep");
    // In this locale only a NUL makes a file binary.
    grep.env("LC_ALL", "C");
    grep.args(["--recursive", "--binary-files=without-match", "--max-count=1"]);
    grep.args(["-e", "panic=.*panicked at", "-e", CRASH_NOTE]).arg(dir);
    let output = grep.output().map_err(|e| format!("grep: {e}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // A log that cannot be read counts too, but a container engine is still deleting its files.
    let lines = text.lines().filter(|line| !is_about_deleted_file(line));
    Ok(lines.map(String::from).collect())
}

fn is_about_deleted_file(line: &str) -> bool {
    line.starts_with("grep: ") && line.ends_with("No such file or directory")
}
