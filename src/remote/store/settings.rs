//! Finds the store in the settings, and reads those that the three clouds have in common.

use std::sync::Arc;

use object_store::RetryConfig;
use object_store::path::Path;
use percent_encoding::percent_decode_str;
use url::Url;

use super::directory::DirectoryStore;
use super::errors::Service;
use super::proxy::Proxy;
use super::transport::Transport;
use super::{Store, StoreError, azure, gcs, s3};
use ottla_base::common::Secret;
use ottla_base::env::Env;
use ottla_config::{RemoteKeys, SslKeys};
use ottla_security::http::{CallError, HttpUrl};
use ottla_security::tls::{KeyStore, TrustStore, client_config_with_stores};

const URL_FORMS: &str = "ottla.remote.url must be s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
                         gs://BUCKET/PREFIX or file:///DIRECTORY";
const PROXY_FORM: &str = "ottla.remote.proxy must be http://HOST:PORT, with any login before the \
                          host, and its special characters percent-encoded";
const CA_BYTES_MAX: u64 = 16 << 20;
/// The bound of each text that becomes a part of a request's URL, which must stay below 64 KiB.
pub(super) const URL_PART_BYTES_MAX: usize = 4 << 10;

/// Returns `None` without a URL. It makes no request.
pub fn open_store(keys: &RemoteKeys, env: &Env) -> Result<Option<Arc<dyn Store>>, StoreError> {
    let Some(url) = trimmed(keys.url.as_deref()) else { return Ok(None) };
    let settings = Settings { keys, variables: &|name| std::env::var(name).ok(), env };
    settings.open(&url).map(Some).map_err(StoreError::Refused)
}

/// No message repeats a URL, since people put keys into them.
pub(super) struct Settings<'a> {
    pub keys: &'a RemoteKeys,
    pub variables: &'a dyn Fn(&str) -> Option<String>,
    pub env: &'a Env,
}

/// What follows the scheme in the URL of a cloud's store.
pub(super) struct Location {
    pub bucket: String,
    /// It is empty or ends with `/`.
    pub prefix: String,
}

impl Location {
    fn parse(text: &str) -> Result<Self, String> {
        let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
        if !is_name(bucket) || prefix.contains(['?', '#']) || prefix.len() > URL_PART_BYTES_MAX {
            return Err(format!("{URL_FORMS}, with a bucket's name and no server, key or options"));
        }
        let folders = prefix.split('/').filter(|name| !name.is_empty());
        let prefix: String = folders.flat_map(|name| [name, "/"]).collect();
        Path::parse(&prefix)
            .map_err(|_| "the prefix in ottla.remote.url has `.`, `..` or a control character")?;
        Ok(Self { bucket: bucket.to_owned(), prefix })
    }
}

impl Settings<'_> {
    pub fn open(&self, url: &str) -> Result<Arc<dyn Store>, String> {
        let (scheme, rest) = url.split_once(':').ok_or(URL_FORMS)?;
        let rest = rest.strip_prefix("//").unwrap_or(rest);
        match scheme.to_ascii_lowercase().as_str() {
            "s3" => Ok(Arc::new(s3::open(self, Location::parse(rest)?)?)),
            "az" => Ok(Arc::new(azure::open(self, Location::parse(rest)?)?)),
            "gs" => Ok(Arc::new(gcs::open(self, Location::parse(rest)?)?)),
            "file" if rest.starts_with('/') => Ok(Arc::new(self.open_directory(rest)?)),
            "file" => Err(format!("{URL_FORMS}, with three slashes and an absolute path")),
            "http" | "https" => Err(format!(
                "{URL_FORMS}; the server is ottla.remote.s3.endpoint, \
                 ottla.remote.azure.endpoint or ottla.remote.gcs.endpoint"
            )),
            _ => Err(URL_FORMS.to_owned()),
        }
    }

    fn open_directory(&self, path: &str) -> Result<DirectoryStore, String> {
        let root = percent_decode_str(path).decode_utf8_lossy().into_owned();
        // Only a cluster has a reason to wait for a mount.
        if self.keys.read_only && matches!(self.env.files.try_exists(root.as_ref()), Ok(false)) {
            return Err(format!("cannot open the directory {root}: it does not exist"));
        }
        Ok(DirectoryStore::new(root.into(), self.env))
    }

    /// The setting, or else the first of the variables that is not blank.
    pub fn value(&self, setting: Option<&str>, variables: &[&str]) -> Option<String> {
        let variable = |name: &&str| trimmed((self.variables)(name).as_deref());
        trimmed(setting).or_else(|| variables.iter().find_map(variable))
    }

    /// Without a `ca_location`, the transport trusts the system's authorities.
    pub fn transport(
        &self,
        service: &Service,
        ca_location: Option<String>,
    ) -> Result<Transport, String> {
        let read = |path: &str| -> Result<TrustStore, CallError> {
            let bytes = self.env.files.read_regular(path.as_ref(), CA_BYTES_MAX)?;
            Ok(TrustStore::new(KeyStore::read(&bytes, None, None)?)?)
        };
        let trust = match ca_location {
            Some(path) => read(&path).map_err(|error| {
                format!("cannot use {path} as {}.ca.location: {error}", service.settings)
            })?,
            None => TrustStore::of_system(),
        };
        let clock = &self.env.clock;
        let tls = client_config_with_stores(&SslKeys::default(), None, Arc::new(trust), clock)
            .map_err(|error| error.to_string())?;
        let proxy = match trimmed_secret(&self.keys.proxy) {
            Some(url) => Some(Proxy::parse(&url).ok_or(PROXY_FORM)?),
            None => None,
        };
        Ok(Transport::new(tls, proxy, self.env))
    }
}

/// The result is spelled as `Url` does, because that is the host which gets signed.
pub(super) fn parse_endpoint(text: &str) -> Option<String> {
    if text.contains(['?', '#']) || text.len() > URL_PART_BYTES_MAX {
        return None;
    }
    let url = match text.contains(":/") {
        true => Url::parse(text).ok()?,
        false => Url::parse(&format!("https://{text}")).ok()?,
    };
    HttpUrl::parse(url.as_str()).map(|_| url.as_str().trim_end_matches('/').to_owned())
}

/// The library would repeat a put that may have landed, and report its own change as a conflict.
pub(super) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

pub(super) fn trimmed(text: Option<&str>) -> Option<String> {
    text.map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
}

pub(super) fn trimmed_secret(secret: &Option<Secret>) -> Option<String> {
    trimmed(secret.as_ref().map(Secret::expose))
}

pub(super) fn is_name(text: &str) -> bool {
    text.len() <= URL_PART_BYTES_MAX
        && text.starts_with(char::is_alphanumeric)
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}
