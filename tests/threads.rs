//! The real binary on a machine that refuses it threads.

use std::process::Command;

#[test]
fn a_start_without_threads_ends_with_an_error_and_a_way_out() {
    // No address space has room for such a stack; unlike `ulimit -u`, that binds root as well.
    let output = Command::new(env!("CARGO_BIN_EXE_ottla"))
        .args(["--ephemeral", "--port", "0", "--http-port", "0"])
        .env("RUST_MIN_STACK", (1_u64 << 60).to_string())
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.starts_with("error: cannot start the runtime"), "{said}");
    assert!(said.contains("ulimit -u") && !said.contains("panic"), "{said}");
}
