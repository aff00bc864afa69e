//! Assumes the role of `awsRoleArn` at Amazon's Security Token Service.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tokio::runtime::Runtime;

use super::keys::{Keys, variable};
use super::signature::{Parameters, Request, encode_query};
use crate::client::properties::ClientProperties;
use crate::client::{ClientError, tls};
use ottla_base::common::{Secret, lock, truncate_chars};
use ottla_base::env::{Dialer, Env};
use ottla_remote::retry;
use ottla_security::http::{CallError, HttpUrl};
use ottla_security::sasl::LoginModules;

/// The keys last an hour, and a session with them must not end soon after it has begun.
const RENEWAL_AGE: Duration = Duration::from_secs(30 * 60);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const PAUSES: [Duration; 3] = [Duration::from_millis(500); 3];
const ANSWER_BYTES_MAX: usize = 64 << 10;
const MESSAGE_CHARS_MAX: usize = 500;

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refusal(String);

pub struct Role {
    parameters: Parameters,
    /// `awsStsRegion`
    region: Option<String>,
    /// The first part of the service's name.
    service: &'static str,
    last_keys: Mutex<Option<(Instant, Keys)>>,
}

impl Role {
    pub fn from_options(modules: &LoginModules) -> Option<Self> {
        let session = modules.option("awsRoleSessionName").unwrap_or("aws-msk-iam-auth");
        let parameters = [
            ("Action", Some("AssumeRole")),
            ("Version", Some("2011-06-15")),
            ("RoleArn", Some(modules.option("awsRoleArn")?)),
            ("RoleSessionName", Some(session)),
            ("ExternalId", modules.option("awsRoleExternalId")),
        ];
        let parameters =
            parameters.into_iter().filter_map(|(name, it)| Some((name, it?.to_owned())));
        let region = modules.option("awsStsRegion").filter(|it| *it != "aws-global");
        let region = region.map(str::to_owned);
        let service =
            if modules.option("awsShouldUseFips") == Some("true") { "sts-fips" } else { "sts" };
        Some(Self {
            parameters: parameters.collect(),
            region,
            service,
            last_keys: Mutex::default(),
        })
    }

    /// Without `awsStsRegion`, it asks in the `region` of the brokers.
    pub fn keys(
        &self,
        own_keys: &dyn Fn() -> Result<Keys, ClientError>,
        region: &str,
        runtime: &Runtime,
        env: &Env,
    ) -> Result<Keys, ClientError> {
        let mut last_keys = lock(&self.last_keys);
        if let Some((_, keys)) = last_keys.as_ref().filter(|it| it.0.elapsed() < RENEWAL_AGE) {
            return Ok(keys.clone());
        }
        let (own_keys, region) = (own_keys()?, self.region.as_deref().unwrap_or(region));
        let attempt = || self.assume(&own_keys, region, env);
        let is_transient = |error: &CallError| !error.is::<Refusal>();
        let keys = runtime.block_on(retry(&env.clock, &PAUSES, is_transient, attempt));
        let keys = keys.map_err(|cause| {
            ClientError::Sasl(format!("Cannot assume the role of awsRoleArn: {cause}"))
        })?;
        Ok(last_keys.insert((Instant::now(), keys)).1.clone())
    }

    async fn assume(&self, keys: &Keys, region: &str, env: &Env) -> Result<Keys, CallError> {
        let country = if region.starts_with("cn-") { ".cn" } else { "" };
        let endpoint = variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint = endpoint
            .unwrap_or_else(|| format!("https://{}.{region}.amazonaws.com{country}", self.service));
        let url = HttpUrl::parse(&endpoint).ok_or("the service's address is no URL")?;
        let request = url.request();
        let host = request.headers_ref().and_then(|it| it.get("host")?.to_str().ok());
        let (host, parameters) = (host.unwrap_or_default(), self.parameters.clone());
        let signed =
            Request { host, region, service: "sts", parameters }.sign(keys, Timestamp::now());
        let request =
            request.uri(format!("/?{}", encode_query(&signed))).body(Default::default())?;
        let tls =
            url.is_https.then(|| tls::client_config(&ClientProperties::default())).transpose()?;
        let dialer = Dialer::new(env);
        let exchange = url.send(request, tls.as_ref(), ANSWER_BYTES_MAX, &dialer);
        let response = tokio::time::timeout(CALL_TIMEOUT, exchange).await??;
        let text = String::from_utf8_lossy(response.body());
        keys_in(&text).ok_or_else(|| {
            let message =
                truncate_chars(element(&text, "Message").unwrap_or_default(), MESSAGE_CHARS_MAX);
            let message = format!(
                "{} answers {}. {}",
                url.address(),
                response.status(),
                message.escape_debug()
            );
            let is_transient =
                response.status().is_server_error() || element(&text, "Code") == Some("Throttling");
            if is_transient { message.into() } else { Refusal(message).into() }
        })
    }
}

/// Keys are in base64, so their text has no escapes.
fn keys_in(xml: &str) -> Option<Keys> {
    let [id, secret, token] =
        ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|it| element(xml, it));
    Some(Keys {
        id: id?.to_owned(),
        secret: Secret::new(secret?),
        token: Some(Secret::new(token?)),
    })
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim())
}
