//! Logs in to Amazon MSK with IAM, from the properties that Amazon's plug-in for Java takes.
//!
//! A login is a signed request that is never sent over HTTP. `signature.rs` makes it, with the keys that
//! `keys.rs` finds, or that `sts.rs` gets for a role.

mod keys;
mod signature;
mod sts;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use serde_json::{Map, Value};

use self::keys::{KeySource, Keys};
use self::signature::{Request, encode_query};
use super::ClientError;
use super::oauth::HANDLER_KEY;
use super::properties::ClientProperties;
use super::sasl::JAAS_KEY;
use ottla_security::sasl::{ClientExchange, LoginModules, Mechanism};

const MECHANISM: &str = "AWS_MSK_IAM";
const MODULE: &str = "software.amazon.msk.auth.iam.IAMLoginModule";
const CLIENT_HANDLER_KEY: &str = "sasl.client.callback.handler.class";
const CLIENT_HANDLER: &str = "software.amazon.msk.auth.iam.IAMClientCallbackHandler";
const TOKEN_HANDLER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
const USER_AGENT: &str = concat!("ottla-tools/", env!("CARGO_PKG_VERSION"));

/// How the signed request is sent.
#[derive(Clone, Copy)]
enum Envelope {
    /// As JSON, in Amazon's own mechanism.
    Payload,
    /// As a URL, in the token of OAUTHBEARER.
    Token,
}

pub(super) struct IamLogin {
    envelope: Envelope,
    keys: KeySource,
}

impl IamLogin {
    /// Returns `None` if the properties ask for another login.
    pub fn from_properties(properties: &ClientProperties) -> Result<Option<Self>, ClientError> {
        let text = properties.get(JAAS_KEY).unwrap_or_default();
        let (envelope, handler) = match properties.get("sasl.mechanism") {
            Some(MECHANISM) => (Envelope::Payload, CLIENT_HANDLER),
            Some("OAUTHBEARER") if properties.get(HANDLER_KEY) == Some(TOKEN_HANDLER) => {
                (Envelope::Token, TOKEN_HANDLER)
            }
            _ => return Ok(None),
        };
        if properties.get(CLIENT_HANDLER_KEY) != Some(handler) {
            properties.reject_classes(&[CLIENT_HANDLER_KEY])?;
        }
        let modules = match envelope {
            Envelope::Payload => LoginModules::of_plug_in(JAAS_KEY, text, MODULE)?,
            Envelope::Token => LoginModules::from_setting(JAAS_KEY, text)?,
        };
        Ok(Some(Self { envelope, keys: KeySource::new(properties, &modules)? }))
    }

    pub fn mechanism(&self) -> &'static str {
        match self.envelope {
            Envelope::Payload => MECHANISM,
            Envelope::Token => Mechanism::OAuthBearer.name(),
        }
    }

    pub fn start(&self, address: &str) -> Result<ClientExchange, ClientError> {
        let host = address.rsplit_once(':').map_or(address, |it| it.0);
        let region = match region_in(host) {
            Some(region) => region.to_owned(),
            None => self.keys.region()?.ok_or_else(|| {
                ClientError::Config(format!(
                    "The name {host} has no region of Amazon's. Set AWS_REGION."
                ))
            })?,
        };
        let (keys, now) = (self.keys.get(&region)?, Timestamp::now());
        Ok(match self.envelope {
            Envelope::Payload => ClientExchange::of_one_message(
                payload(host, &region, &keys, now).to_string().into(),
            ),
            Envelope::Token => {
                ClientExchange::of_token(&URL_SAFE_NO_PAD.encode(url(&region, &keys, now)))
            }
        })
    }
}

/// MSK's names end in `.REGION.amazonaws.com`, or in that and a country.
fn region_in(host: &str) -> Option<&str> {
    Some(host.split_once(".amazonaws.com")?.0.rsplit_once('.')?.1)
}

fn connect_request<'a>(host: &'a str, region: &'a str) -> Request<'a> {
    let parameters = vec![("Action", "kafka-cluster:Connect".to_owned())];
    Request { host, region, service: "kafka-cluster", parameters }
}

fn payload(host: &str, region: &str, keys: &Keys, now: Timestamp) -> Value {
    let signed = connect_request(host, region).sign(keys, now).into_iter();
    let own = [("version", "2020_10_22"), ("host", host), ("user-agent", USER_AGENT)];
    let members = signed.chain(own.map(|(name, value)| (name, value.to_owned())));
    Map::from_iter(members.map(|(name, value)| (name.to_lowercase(), value.into()))).into()
}

fn url(region: &str, keys: &Keys, now: Timestamp) -> String {
    let host = format!("kafka.{region}.amazonaws.com");
    let mut parameters = connect_request(&host, region).sign(keys, now);
    parameters.push(("User-Agent", USER_AGENT.to_owned()));
    format!("https://{host}/?{}", encode_query(&parameters))
}

/// The expected values are what aws-msk-iam-auth 2.3.5 made of the example keys in Amazon's documentation.
#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use ottla_base::common::Secret;

    fn keys(id: &str, token: Option<&str>) -> Keys {
        let secret = Secret::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY");
        Keys { id: id.to_owned(), secret, token: token.map(Secret::new) }
    }

    fn payload_at(host: &str, keys: &Keys, time: &str) -> Value {
        payload(host, region_in(host).unwrap(), keys, time.parse().unwrap())
    }

    #[test]
    fn the_payload_is_that_of_amazons_library() {
        let host = "b-1.shop.abc123.c2.kafka.eu-west-1.amazonaws.com";
        let expected = json!({
            "action": "kafka-cluster:Connect",
            "host": host,
            "user-agent": USER_AGENT,
            "version": "2020_10_22",
            "x-amz-algorithm": "AWS4-HMAC-SHA256",
            "x-amz-credential": "AKIDEXAMPLE/20270104/eu-west-1/kafka-cluster/aws4_request",
            "x-amz-date": "20270104T170946Z",
            "x-amz-expires": "900",
            "x-amz-signature": "40a99fede5afcea07cb54d8bea7fef4ef0130ce7d2f24070d1c1f4d39ee9cd28",
            "x-amz-signedheaders": "host",
        });
        assert_eq!(payload_at(host, &keys("AKIDEXAMPLE", None), "2027-01-04T17:09:46Z"), expected);
    }

    #[test]
    fn a_sessions_token_is_signed_too() {
        let host = "boot-abc.c1.kafka-serverless.cn-north-1.amazonaws.com.cn";
        let payload =
            payload_at(host, &keys("ASIDEXAMPLE", Some("a+b/c==")), "2027-01-04T17:09:47Z");
        assert_eq!(payload["x-amz-security-token"], "a+b/c==");
        let signature = "ea782c57daa26eb906474a008a1be4fe536c3246766e50ad33aa946ab9f7a637";
        assert_eq!(payload["x-amz-signature"], signature);
    }

    #[test]
    fn the_token_has_the_signature_of_amazons_library() {
        let url =
            url("us-east-2", &keys("AKIDEXAMPLE", None), "2027-01-04T17:09:47Z".parse().unwrap());
        assert!(
            url.starts_with(
                "https://kafka.us-east-2.amazonaws.com/?Action=kafka-cluster%3AConnect&"
            )
        );
        let signature = "59471f7013afe43502428e7cf94ba983df037566893783337a4e0bd91835c625";
        assert!(url.contains(&format!("&X-Amz-Signature={signature}&User-Agent=")), "{url}");
    }
}
