//! Azure Blob Storage: its settings, the `AZURE_*` variables where those are silent, and the advice
//! for its refusals.

use std::sync::Arc;

use object_store::azure::{
    AzureAccessKey, AzureConfigKey as Key, MicrosoftAzureBuilder, split_sas,
};

use super::answer::Answer;
use super::cloud::{CloudStore, TagKind};
use super::errors::{BucketAddress, Service};
use super::settings::{
    Location, Settings, URL_PART_BYTES_MAX, is_name, no_retries, parse_endpoint, trimmed,
    trimmed_secret,
};
use ottla_config::StoreCredentials;

pub(super) const SERVICE: Service =
    Service { name: "Azure Blob", settings: "ottla.remote.azure", advice };
const PUBLIC_SUFFIX: &str = "core.windows.net";
const PLATFORM_VARIABLES: [(&str, Key); 6] = [
    ("AZURE_CLIENT_ID", Key::ClientId),
    ("AZURE_TENANT_ID", Key::AuthorityId),
    ("AZURE_FEDERATED_TOKEN_FILE", Key::FederatedTokenFile),
    ("AZURE_CLIENT_SECRET", Key::ClientSecret),
    ("AZURE_AUTHORITY_HOST", Key::AuthorityHost),
    ("IDENTITY_ENDPOINT", Key::MsiEndpoint),
];

/// What is known of a storage account: from the settings, a connection string or the variables.
#[derive(Default)]
struct Account {
    name: Option<String>,
    endpoint: Option<String>,
    key: Option<String>,
    sas_token: Option<String>,
}

impl Account {
    fn find(settings: &Settings) -> Result<Self, &'static str> {
        let keys = settings.keys;
        let variable = |names: &[&str]| settings.value(None, names);
        let own = Self {
            name: trimmed(keys.azure_account.as_deref()),
            endpoint: trimmed(keys.azure_endpoint.as_deref()),
            key: trimmed_secret(&keys.azure_account_key),
            sas_token: trimmed_secret(&keys.azure_sas_token),
        };
        let exported = Self {
            name: variable(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]),
            endpoint: variable(&["AZURE_STORAGE_SERVICE_ENDPOINT"]),
            key: variable(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]),
            sas_token: variable(&["AZURE_STORAGE_SAS_TOKEN"]),
        };
        let own_string = Self::parse(trimmed_secret(&keys.azure_connection_string))?;
        let exported_string = Self::parse(variable(&["AZURE_STORAGE_CONNECTION_STRING"]))?;
        Ok(own.or(own_string).or(exported).or(exported_string))
    }

    /// Reads a connection string, which has fields like `AccountName=NAME;`.
    fn parse(connection_string: Option<String>) -> Result<Self, &'static str> {
        let Some(text) = connection_string else { return Ok(Self::default()) };
        let field = |wanted: &str| {
            let mut fields = text.split(';').filter_map(|field| field.split_once('='));
            let field = fields.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted));
            trimmed(field.map(|(_, value)| value))
        };
        let name = field("AccountName");
        let scheme = field("DefaultEndpointsProtocol").unwrap_or_else(|| "https".to_owned());
        let suffix = field("EndpointSuffix").unwrap_or_else(|| PUBLIC_SUFFIX.to_owned());
        let usual_endpoint = name.as_ref().map(|name| format!("{scheme}://{name}.blob.{suffix}"));
        let endpoint = field("BlobEndpoint").or(usual_endpoint).ok_or(
            "ottla.remote.azure.connection.string (or AZURE_STORAGE_CONNECTION_STRING) has neither \
             AccountName nor BlobEndpoint",
        )?;
        let (key, sas_token) = (field("AccountKey"), field("SharedAccessSignature"));
        Ok(Self { name, endpoint: Some(endpoint), key, sas_token })
    }

    /// Fills the gaps from `fallback`, unless that describes another account.
    fn or(mut self, fallback: Self) -> Self {
        if self.name.is_some() && fallback.name.is_some() && self.name != fallback.name {
            return self;
        }
        // A key that happens to be exported must not widen the rights of a token in the settings.
        if self.key.is_none() && self.sas_token.is_none() {
            self.key = fallback.key;
            self.sas_token = fallback.sas_token;
        }
        self.name = self.name.or(fallback.name);
        self.endpoint = self.endpoint.or(fallback.endpoint);
        self
    }

    fn checked_name(&self) -> Result<&str, &'static str> {
        match self.name.as_deref() {
            Some(name) if is_name(name) => Ok(name),
            // Only the signature of a key contains the name.
            None if self.endpoint.is_some() && self.key.is_none() => Ok(""),
            _ => Err("ottla.remote.azure.account (or AZURE_STORAGE_ACCOUNT) must be the name of \
                      a storage account"),
        }
    }
}

pub(super) fn open(settings: &Settings, location: Location) -> Result<CloudStore, String> {
    let Location { bucket, prefix } = location;
    let account = Account::find(settings)?;
    let name = account.checked_name()?;
    let usual_endpoint = format!("{name}.blob.{PUBLIC_SUFFIX}");
    let endpoint = parse_endpoint(account.endpoint.as_ref().unwrap_or(&usual_endpoint)).ok_or(
        "ottla.remote.azure.endpoint (or AZURE_STORAGE_SERVICE_ENDPOINT, or a connection string's) \
         must be http[s]://HOST[:PORT], without a token",
    )?;
    let ca_location = trimmed(settings.keys.azure_ca_location.as_deref());
    let client = builder_with_credentials(settings, &account)?
        .with_account(name)
        .with_container_name(&bucket)
        .with_endpoint(endpoint.clone())
        .with_retry(no_retries())
        .with_http_connector(settings.transport(&SERVICE, ca_location)?)
        .build()
        .map_err(|error| error.to_string())?;
    let address = Arc::new(BucketAddress { service: &SERVICE, endpoint, bucket });
    Ok(CloudStore { client: Box::new(client), address, prefix, tag_kind: TagKind::Etag })
}

/// A builder without a key or token asks the platform, in the end at its metadata address.
fn builder_with_credentials(
    settings: &Settings,
    account: &Account,
) -> Result<MicrosoftAzureBuilder, &'static str> {
    let mut builder = MicrosoftAzureBuilder::new();
    match (&account.key, &account.sas_token) {
        // The library's own error would quote a character of the key.
        (Some(key), None) if AzureAccessKey::try_new(key).is_err() => {
            Err("ottla.remote.azure.account.key (or AZURE_STORAGE_KEY, or a connection string's) \
                 is no key in Base64")
        }
        (Some(key), None) => Ok(builder.with_access_key(key)),
        (None, Some(token)) => Ok(builder.with_sas_authorization(parse_sas_token(token)?)),
        (None, None) if settings.keys.azure_credentials == StoreCredentials::Platform => {
            for (name, key) in PLATFORM_VARIABLES {
                if let Some(value) = settings.value(None, &[name]) {
                    builder = builder.with_config(key, value.trim_end_matches('/'));
                }
            }
            Ok(builder)
        }
        _ => Err("Azure needs either ottla.remote.azure.account.key or \
                  ottla.remote.azure.sas.token (or AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN); \
                  for an identity, set neither, and ottla.remote.azure.credentials=platform"),
    }
}

/// The portal shows a token alone, after a `?`, and at the end of a URL.
fn parse_sas_token(text: &str) -> Result<Vec<(String, String)>, &'static str> {
    let query = text.split_once('?').map_or(text, |(_, query)| query);
    match split_sas(query) {
        Ok(pairs) if query.len() <= URL_PART_BYTES_MAX && pairs.iter().any(|it| it.0 == "sig") => {
            Ok(pairs)
        }
        _ => Err("ottla.remote.azure.sas.token (or AZURE_STORAGE_SAS_TOKEN, or a connection \
                  string's) is no whole token with a field `sig`; in a shell, put it in quotes"),
    }
}

fn advice(answer: &Answer) -> Option<&'static str> {
    Some(match answer.code.as_str() {
        "AuthenticationFailed" | "AuthorizationFailure" | "InvalidAuthenticationInfo" => {
            "check ottla.remote.azure.account, its key or token, the account's firewall, and this \
             machine's clock"
        }
        "AuthorizationPermissionMismatch" | "AuthorizationResourceTypeMismatch" => {
            "the token or identity must be allowed to read, write, list and delete"
        }
        "ContainerNotFound" | "InvalidResourceName" => {
            "create the container, or check ottla.remote.url"
        }
        "InvalidUri" => "check ottla.remote.azure.endpoint",
        _ => return None,
    })
}
