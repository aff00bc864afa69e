//! Finds the store in the settings, and in the `AWS_*` variables where those are silent.

use std::sync::Arc;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use url::Url;

use super::directory::DirectoryStore;
use super::s3::S3Store;
use super::transport::Transport;
use super::{Store, StoreError};
use ottla_base::env::Env;
use ottla_config::{RemoteKeys, SslKeys};
use ottla_security::http::{CallError, HttpUrl};
use ottla_security::tls::{KeyStore, TrustStore, client_config_with_stores};

const URL_FORMS: &str = "ottla.remote.url must be s3://BUCKET/PREFIX or file:///DIRECTORY";
const CA_BYTES_MAX: u64 = 16 << 20;
const PLATFORM_VARIABLES: [(&str, Key); 8] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", Key::StsEndpoint),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", Key::MetadataEndpoint),
];

/// Returns `None` without a URL. It makes no request.
pub fn open_store(keys: &RemoteKeys, env: &Env) -> Result<Option<Arc<dyn Store>>, StoreError> {
    let Some(url) = trimmed(keys.url.as_deref()) else { return Ok(None) };
    let settings = Settings { keys, variables: &|name| std::env::var(name).ok() };
    settings.open(&url, env).map(Some).map_err(StoreError::Refused)
}

/// No message repeats a URL, since people put keys into them.
pub(super) struct Settings<'a> {
    pub keys: &'a RemoteKeys,
    pub variables: &'a dyn Fn(&str) -> Option<String>,
}

impl Settings<'_> {
    pub fn open(&self, url: &str, env: &Env) -> Result<Arc<dyn Store>, String> {
        let (scheme, rest) = url.split_once(':').ok_or(URL_FORMS)?;
        let rest = rest.strip_prefix("//").unwrap_or(rest);
        match scheme.to_ascii_lowercase().as_str() {
            "s3" => Ok(Arc::new(self.open_s3(rest, env)?)),
            "file" if rest.starts_with('/') => {
                let root = percent_decode_str(rest).decode_utf8_lossy().into_owned();
                // Only a cluster has a reason to wait for a mount.
                if self.keys.read_only && matches!(env.files.try_exists(root.as_ref()), Ok(false)) {
                    return Err(format!("cannot open the directory {root}: it does not exist"));
                }
                Ok(Arc::new(DirectoryStore::new(root.into(), env)))
            }
            "file" => Err(format!("{URL_FORMS}, with three slashes and an absolute path")),
            "http" | "https" => Err(format!("{URL_FORMS}; the server is ottla.remote.s3.endpoint")),
            _ => Err(URL_FORMS.to_owned()),
        }
    }

    fn value(&self, setting: Option<&str>, variables: &[&str]) -> Option<String> {
        let variable = |name: &&str| trimmed((self.variables)(name).as_deref());
        trimmed(setting).or_else(|| variables.iter().find_map(variable))
    }

    fn open_s3(&self, location: &str, env: &Env) -> Result<S3Store, String> {
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        if !is_name(bucket) || prefix.contains(['?', '#']) {
            return Err(format!("{URL_FORMS}, with a bucket's name and no server, key or options"));
        }
        let folders = prefix.split('/').filter(|name| !name.is_empty());
        let prefix: String = folders.flat_map(|name| [name, "/"]).collect();
        Path::parse(&prefix)
            .map_err(|_| "the prefix in ottla.remote.url has `.`, `..` or a control character")?;
        let region =
            self.value(self.keys.s3_region.as_deref(), &["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        if !is_name(&region) {
            return Err("ottla.remote.s3.region (or AWS_REGION) is no name like eu-west-1".into());
        }
        let endpoint = self.endpoint(&region).ok_or(
            "ottla.remote.s3.endpoint (or AWS_ENDPOINT_URL) must be http[s]://HOST[:PORT]",
        )?;
        let client = self
            .builder_with_credentials()?
            .with_bucket_name(bucket)
            .with_region(region)
            .with_endpoint(&endpoint)
            .with_allow_http(true)
            // TLS protects the bytes already, and SHA-256 would cost more than all the rest.
            .with_unsigned_payload(endpoint.starts_with("https:"))
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(Transport::new(self.tls(env)?, env))
            .build()
            .map_err(|error| error.to_string())?;
        Ok(S3Store { client, bucket_url: format!("{endpoint}/{bucket}").into(), prefix })
    }

    /// It is spelled as `Url` does, because that is the host which gets signed.
    fn endpoint(&self, region: &str) -> Option<String> {
        let variables = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
        let text = match self.value(self.keys.s3_endpoint.as_deref(), &variables) {
            Some(url) if url.contains(":/") => url,
            Some(address) => format!("https://{address}"),
            None if region.starts_with("cn-") => format!("https://s3.{region}.amazonaws.com.cn"),
            None => format!("https://s3.{region}.amazonaws.com"),
        };
        let url = Url::parse(&text).ok().filter(|_| !text.contains(['?', '#']))?;
        HttpUrl::parse(url.as_str()).map(|_| url.as_str().trim_end_matches('/').to_owned())
    }

    /// A builder without keys asks the platform, in the end at its metadata address.
    fn builder_with_credentials(&self) -> Result<AmazonS3Builder, String> {
        let own_id = trimmed(self.keys.s3_access_key_id.as_deref());
        let id = self.value(own_id.as_deref(), &["AWS_ACCESS_KEY_ID"]);
        let secret = self.keys.s3_secret_access_key.as_ref().map(|it| it.expose());
        let secret = self.value(secret, &["AWS_SECRET_ACCESS_KEY"]);
        // A token belongs to the key that was exported with it.
        let token = self.value(None, &["AWS_SESSION_TOKEN"]).filter(|_| own_id.is_none());
        // The library panics at what does not fit into a header.
        if id.iter().chain(&token).any(|text| text.contains(char::is_control)) {
            return Err("ottla.remote.s3.access.key.id (or AWS_ACCESS_KEY_ID, AWS_SESSION_TOKEN) \
                        has a control character"
                .into());
        }
        let mut builder = AmazonS3Builder::new();
        match (id, secret) {
            (Some(id), Some(secret)) => {
                builder = token.into_iter().fold(builder, AmazonS3Builder::with_token);
                Ok(builder.with_access_key_id(id).with_secret_access_key(secret))
            }
            (None, None) if self.keys.s3_credentials == "platform" => {
                for (name, key) in PLATFORM_VARIABLES {
                    if let Some(value) = self.value(None, &[name]) {
                        builder = builder.with_config(key, value.trim_end_matches('/'));
                    }
                }
                Ok(builder)
            }
            _ => Err("S3 needs both ottla.remote.s3.access.key.id and \
                      ottla.remote.s3.secret.access.key (or AWS_ACCESS_KEY_ID and \
                      AWS_SECRET_ACCESS_KEY); for a role, set neither, and \
                      ottla.remote.s3.credentials=platform"
                .into()),
        }
    }

    fn tls(&self, env: &Env) -> Result<Arc<ClientConfig>, String> {
        let read = |path: &str| -> Result<TrustStore, CallError> {
            let bytes = env.files.read_regular(path.as_ref(), CA_BYTES_MAX)?;
            Ok(TrustStore::new(KeyStore::read(&bytes, None, None)?)?)
        };
        let trust = match self.value(self.keys.s3_ca_location.as_deref(), &["AWS_CA_BUNDLE"]) {
            Some(path) => read(&path).map_err(|error| {
                format!("cannot use ottla.remote.s3.ca.location (or AWS_CA_BUNDLE) {path}: {error}")
            })?,
            None => TrustStore::of_system(),
        };
        client_config_with_stores(&SslKeys::default(), None, Arc::new(trust), &env.clock)
            .map_err(|error| error.to_string())
    }
}

fn trimmed(text: Option<&str>) -> Option<String> {
    text.map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
}

fn is_name(text: &str) -> bool {
    text.starts_with(char::is_alphanumeric)
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}
