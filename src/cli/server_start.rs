//! Translates `kafka-server-start [-daemon] FILE [--override KEY=VALUE]…` into Ottla's arguments.

use std::ffi::OsString;
use std::path::Path;

use ottla_base::common::Failure;

pub(super) const USAGE: &str =
    "kafka-server-start [-daemon] server.properties [--override property=value]*";

pub(super) struct ServerStart {
    /// The equivalent arguments for `ottla`, beginning with a program name.
    pub arguments: Vec<OsString>,
    /// With `-daemon`: the arguments of the process that is to run in the background.
    pub daemon: Option<Vec<OsString>>,
}

/// Returns `None` unless the program was called by the script's name or as `tools server-start`.
pub(super) fn recognize(arguments: &[OsString]) -> Result<Option<ServerStart>, Failure> {
    let is_script = |word: &OsString| {
        let name = Path::new(word).file_name().and_then(|name| name.to_str()).unwrap_or_default();
        name.trim_start_matches("kafka-").trim_end_matches(".sh") == "server-start"
    };
    match arguments {
        [program, rest @ ..] if is_script(program) => translate(rest).map(Some),
        [_, tools, name, rest @ ..] if tools == "tools" && is_script(name) => {
            translate(rest).map(Some)
        }
        _ => Ok(None),
    }
}

fn translate(words: &[OsString]) -> Result<ServerStart, Failure> {
    let in_background = words.strip_prefix(&[OsString::from("-daemon")]);
    let mut arguments = vec![OsString::from("ottla")];
    let rest = match in_background.unwrap_or(words) {
        [word] if word == "--version" || word == "--help" => std::slice::from_ref(word),
        [file, rest @ ..] if !file.as_encoded_bytes().starts_with(b"-") => {
            arguments.extend(["--config".into(), file.clone()]);
            rest
        }
        _ => return Err(Failure::runtime("the file of settings is missing").hint(USAGE)),
    };
    arguments.extend_from_slice(rest);
    let command = ["tools", "server-start"].map(OsString::from);
    Ok(ServerStart { arguments, daemon: in_background.map(|words| [&command, words].concat()) })
}
