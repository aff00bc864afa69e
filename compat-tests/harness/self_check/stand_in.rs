//! Builds a stand-in for the binary from `support/broken`. It runs the real binary with one defect.

use crate::context::RunContext;
use crate::support::commands::capture_stdout;
use std::path::{Path, PathBuf};
use std::process::Command;

pub enum Defect {
    /// Where a request or the file of settings has `right`, the broker reads `wrong`.
    WrongInput { right: &'static str, wrong: &'static str },
    /// Where it sends or prints `right`, `wrong` comes out. The two have the same length.
    WrongOutput { right: &'static str, wrong: &'static str },
    /// Flushes report success and do nothing.
    NoSync,
    /// Each start removes the files of this glob, which is relative to the file of settings.
    LossAtStart(&'static str),
}

impl Defect {
    fn macros(&self) -> Vec<String> {
        let replacement = |option: &str, right, wrong| {
            vec![option.to_owned(), text_macro("RIGHT", right), text_macro("WRONG", wrong)]
        };
        match *self {
            Defect::WrongInput { right, wrong } => replacement("-DMISREADS", right, wrong),
            Defect::WrongOutput { right, wrong } => replacement("-DMISWRITES", right, wrong),
            Defect::NoSync => vec!["-DSKIPS_SYNC".to_owned()],
            Defect::LossAtStart(glob) => vec![text_macro("REMOVED", glob)],
        }
    }
}

/// Returns the path of the stand-in, which is in `folder`.
pub fn build(context: &RunContext, defect: &Defect, folder: &Path) -> Result<PathBuf, String> {
    let compile = |source: &str, output: &Path, options: &[&str]| {
        let mut compiler = Command::new("cc");
        compiler.arg(context.root_dir.join("support/broken").join(source));
        compiler.args(defect.macros()).args(options).arg("-o").arg(output);
        capture_stdout(compiler)
    };
    let library = folder.join("preload.so");
    compile("preload.c", &library, &["-shared", "-fPIC"])?;
    let binary_macro = text_macro("BINARY", &context.binary.to_string_lossy());
    let library_macro = text_macro("LIBRARY", &library.to_string_lossy());
    let launcher = folder.join("ottla");
    compile("launcher.c", &launcher, &[&binary_macro, &library_macro])?;
    Ok(launcher)
}

/// Rust quotes printable text as C does.
fn text_macro(name: &str, text: &str) -> String {
    format!("-D{name}={text:?}")
}
