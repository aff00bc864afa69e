//! The real binary on a machine that refuses it threads.

use std::process::Command;

#[test]
fn startup_without_threads_fails_with_a_hint() {
    // No address space has room for such a stack; unlike `ulimit -u`, this also applies to root.
    let output = Command::new(env!("CARGO_BIN_EXE_ottla"))
        .args(["--ephemeral", "--port", "0", "--http-port", "0"])
        .env("RUST_MIN_STACK", (1_u64 << 60).to_string())
        .output()
        .expect("the binary runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    let (_version_line, failure) = stderr.split_once('\n').expect(&stderr);
    assert!(failure.starts_with("error: cannot start the runtime"), "{stderr}");
    assert!(stderr.contains("ulimit -u") && !stderr.contains("panic"), "{stderr}");
}
