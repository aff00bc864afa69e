//! Java's `sasl.oauthbearer.*` properties, and tokens for blocking clients. They come from the code
//! with which a node gets its own.

use tokio::runtime::{Builder, Runtime};

use super::ClientError;
use super::properties::ClientProperties;
use ottla_base::common::Secret;
use ottla_base::env::{Env, Net, Tasks};
use ottla_config::{BrokerConfig, SaslKeys};
use ottla_security::sasl::{ClientExchange, LoginModules, OAuthLogin};

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
pub(super) const HANDLER_KEY: &str = "sasl.login.callback.handler.class";
const RETRIEVER_KEY: &str = "sasl.oauthbearer.jwt.retriever.class";
const URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";
const ID_KEY: &str = "sasl.oauthbearer.client.credentials.client.id";
const SECRET_KEY: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE_KEY: &str = "sasl.oauthbearer.scope";

/// Makes unsecured tokens, or gets them from a file or by the client credentials grant.
pub(super) struct TokenSource {
    login: OAuthLogin,
    runtime: Runtime,
}

impl TokenSource {
    pub fn new(properties: &ClientProperties, modules: &LoginModules) -> Result<Self, ClientError> {
        // Its thread fetches the next token while the last one is still in use.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let env = runtime.block_on(async { Env::real(Net::default(), Tasks::current()) });
        let login = match properties.non_empty(HANDLER_KEY).map(|it| it.strip_prefix(PACKAGE)) {
            None | Some(Some("internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler")) => {
                OAuthLogin::unsecured(modules, &env)?
            }
            Some(Some(
                "OAuthBearerLoginCallbackHandler" | "secured.OAuthBearerLoginCallbackHandler",
            )) => OAuthLogin::from_provider(&provider_keys(properties)?, modules, None, &env)?,
            Some(_) => return Err(unknown_class(properties, HANDLER_KEY)),
        };
        Ok(Self { login, runtime })
    }

    pub fn start(&self) -> Result<ClientExchange, ClientError> {
        Ok(self.runtime.block_on(self.login.start())?)
    }
}

fn unknown_class(properties: &ClientProperties, key: &str) -> ClientError {
    let reason = "the tools have Kafka's unsecured login, token files and client credentials";
    ClientError::invalid_value(key, properties.get(key).unwrap_or_default(), reason)
}

/// Refuses what would make Java's client send another request to the provider.
fn provider_keys(properties: &ClientProperties) -> Result<SaslKeys, ClientError> {
    properties.reject_classes(&["sasl.oauthbearer.jwt.validator.class"])?;
    let retriever = properties.non_empty(RETRIEVER_KEY).map(|it| it.strip_prefix(PACKAGE));
    let built_in = ["DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"];
    if retriever.is_some_and(|name| name.is_none_or(|name| !built_in.contains(&name))) {
        return Err(unknown_class(properties, RETRIEVER_KEY));
    }
    for (key, value) in properties.iter().map(|(key, value)| (key, value.trim())) {
        let is_refused = match key {
            "sasl.oauthbearer.header.urlencode" => value.eq_ignore_ascii_case("true"),
            _ => key.starts_with("sasl.oauthbearer.assertion.") && !value.is_empty(),
        };
        if is_refused {
            return Err(ClientError::Config(format!("{key} is not supported by the tools")));
        }
    }
    let text = |key| properties.non_empty(key).map(str::to_owned);
    Ok(SaslKeys {
        oauthbearer_token_endpoint_url: text(URL_KEY),
        oauthbearer_client_id: text(ID_KEY),
        oauthbearer_client_secret: text(SECRET_KEY).map(Secret::new),
        oauthbearer_scope: text(SCOPE_KEY),
        ..BrokerConfig::default().sasl
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::sasl::SaslLogin;

    const SUBJECT: &str = "unsecuredLoginStringClaim_sub=\"ann\"";

    fn properties(options: &str, settings: &[[&str; 2]]) -> ClientProperties {
        let mut properties = ClientProperties::default();
        properties.set("security.protocol", "SASL_PLAINTEXT");
        properties.set("sasl.mechanism", "OAUTHBEARER");
        let module = format!("{PACKAGE}OAuthBearerLoginModule required {options};");
        properties.set("sasl.jaas.config", module);
        settings.iter().for_each(|[key, value]| properties.set(*key, *value));
        properties
    }

    #[test]
    fn a_token_is_made_from_the_login_module_or_read_from_the_endpoint() {
        let first_message = |properties: ClientProperties| {
            let exchange = SaslLogin::from_properties(&properties).unwrap().start("").unwrap();
            String::from_utf8(exchange.first_message()).unwrap()
        };
        let unsecured = first_message(properties(SUBJECT, &[]));
        let token = unsecured.split_once("Bearer ").unwrap().1.trim_end_matches('\x01');
        assert!(token.starts_with("eyJhbGciOiJub25lIn0."), "alg is not none");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), token).unwrap();
        let handler = format!("{PACKAGE}OAuthBearerLoginCallbackHandler");
        let url = format!("file:{}", file.path().display());
        let settings = [[HANDLER_KEY, &handler], [URL_KEY, &url]];
        assert_eq!(first_message(properties("", &settings)), unsecured);
    }

    #[test]
    fn what_the_tools_cannot_do_is_refused_by_name() {
        let handler = format!("{PACKAGE}OAuthBearerLoginCallbackHandler");
        for [key, value] in [
            [HANDLER_KEY, "com.example.OAuthBearerLoginCallbackHandler"],
            [RETRIEVER_KEY, &format!("{PACKAGE}JwtBearerJwtRetriever")],
            ["sasl.oauthbearer.assertion.file", "/assertion"],
            ["sasl.oauthbearer.header.urlencode", "true"],
            [URL_KEY, ""],
        ] {
            let settings = [[HANDLER_KEY, &handler], [URL_KEY, "file:/token"], [key, value]];
            let error = SaslLogin::from_properties(&properties("", &settings)).err().unwrap();
            assert!(error.to_string().contains(key), "{error}");
        }
    }
}
