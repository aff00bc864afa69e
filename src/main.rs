//! The `ottla` binary. Its code is in the library's `program.rs`.

fn main() -> std::process::ExitCode {
    ottla::run_program()
}
