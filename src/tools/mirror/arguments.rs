//! Reads the options' values. No script expects Kafka's exceptions of this tool, so a mistake gets a
//! message that names the option and the cause.

use std::str::FromStr;

use crate::admin::{Admin, Bootstrap};
use crate::client::properties::ClientProperties;
use crate::client::registry::{self, RegistryClient};
use crate::options::Options;
use crate::{ToolError, ToolResult, ensure};

/// How the client's errors refer to the addresses, whichever option has given them.
const BOOTSTRAP_PHRASE: &str = " in bootstrap.servers";

pub fn number<T: FromStr>(options: &Options, name: &str, unit: &str) -> ToolResult<Option<T>> {
    let hint = |_| {
        ToolError::message(format!("For --{name}, write a whole number of {unit}, in digits only."))
    };
    options.number(name).map_err(hint)
}

/// `address` and `config` are the names of one side's options.
pub fn client(options: &Options, address: &str, config: &str) -> ToolResult<Admin> {
    let bootstrap = Bootstrap::Brokers(options.required(address)?);
    let mut properties = properties(options, config)?;
    // The file that Confluent Cloud hands out serves its registry too.
    for key in registry::own_keys(&properties).iter().filter(|it| *it != "sasl.jaas.config") {
        properties.remove(key);
    }
    Admin::new(bootstrap, properties).and_then(Admin::with_valid_security).map_err(|error| {
        let is_address = error.to_string().contains(BOOTSTRAP_PHRASE);
        explain(if is_address { address } else { config }, error)
    })
}

/// `url` and `config` are the names of one side's options. The file may have the URL too.
pub fn registry(options: &Options, url: &str, config: &str) -> ToolResult<RegistryClient> {
    let mut properties = properties(options, config)?;
    if let Some(text) = options.value(url)? {
        properties.set(registry::URL_KEY, text);
    }
    let message = format!("Give --{url}, or {} in --{config}.", registry::URL_KEY);
    ensure(properties.non_empty(registry::URL_KEY).is_some(), message)?;
    RegistryClient::new(&mut properties).map_err(|error| explain(url, error.into()))
}

/// Whether the file of the option `config` has a SASL login or a certificate.
pub fn has_login(options: &Options, config: &str) -> ToolResult<bool> {
    let properties = properties(options, config)?;
    let protocol = properties.get("security.protocol").unwrap_or_default().to_ascii_uppercase();
    let has_key = ["ssl.keystore.location", "ssl.keystore.key"]
        .iter()
        .any(|it| properties.non_empty(it).is_some());
    Ok(protocol.starts_with("SASL") || has_key)
}

fn properties(options: &Options, config: &str) -> ToolResult<ClientProperties> {
    let properties = options.value(config)?.map(ClientProperties::from_file).transpose();
    Ok(properties.map_err(|error| explain(config, error.into()))?.unwrap_or_default())
}

pub fn explain(option: &str, error: ToolError) -> ToolError {
    let ToolError::Exception(exception) = error else { return error };
    let cause = match exception.class.ends_with("NoSuchFileException") {
        true => format!("The file {} does not exist.", exception.message),
        false => exception.message.replace(BOOTSTRAP_PHRASE, ""),
    };
    ToolError::message(format!("Cannot use --{option}. {cause}"))
}

#[cfg(test)]
mod tests {
    use crate::Output;

    #[test]
    fn a_mistake_is_named_with_its_option() {
        for (words, expected) in [
            ("--follow --throttle 10M", "For --throttle, write a whole number of bytes"),
            ("--follow --throttle 0", "For --throttle, write a whole number of bytes"),
            ("--fail-over --timeout-ms 5s", "For --timeout-ms, write a whole number of milli"),
            ("--describe --topics a --topics b", "Give --topics only once."),
            ("--describe --topics (", "Cannot use --topics. ( is an invalid regex."),
            ("--describe --command-config no", "Cannot use --command-config. The file no does not"),
            ("--verify --source :0 --source-config .", "Cannot use --source-config. .: Is a dir"),
            ("--verify --source old", "Cannot use --source. Invalid url: old"),
        ] {
            let words = words.split(' ').chain(["--bootstrap-server=:0"]).map(str::to_owned);
            let error = crate::mirror::main(&Vec::from_iter(words), &mut Output::stdout());
            let text = error.unwrap_err().to_string();
            assert!(text.starts_with(expected), "{text}");
        }
    }
}
