//! Google Cloud Storage: its settings, and the advice for its refusals.

use std::sync::Arc;

use object_store::ClientOptions;
use object_store::gcp::GoogleCloudStorageBuilder;

use super::answer::Answer;
use super::cloud::{CloudStore, TagKind};
use super::errors::{BucketAddress, Service};
use super::settings::{Location, Settings, no_retries, parse_endpoint, trimmed};
use ottla_base::common::decode_text;
use ottla_config::StoreCredentials;

pub(super) const SERVICE: Service =
    Service { name: "Google Cloud Storage", settings: "ottla.remote.gcs", advice };
const PUBLIC_ENDPOINT: &str = "https://storage.googleapis.com";
const KEY_BYTES_MAX: u64 = 1 << 20;
const KEY_NAMES: &str = "ottla.remote.gcs.key.location (or GOOGLE_APPLICATION_CREDENTIALS)";

pub(super) fn open(settings: &Settings, location: Location) -> Result<CloudStore, String> {
    let (keys, Location { bucket, prefix }) = (settings.keys, location);
    let endpoint = trimmed(keys.gcs_endpoint.as_deref());
    let endpoint = parse_endpoint(endpoint.as_deref().unwrap_or(PUBLIC_ENDPOINT))
        .ok_or("ottla.remote.gcs.endpoint must be http[s]://HOST[:PORT]")?;
    let ca_location = trimmed(keys.gcs_ca_location.as_deref());
    let client = builder_with_credentials(settings)?
        .with_bucket_name(&bucket)
        .with_base_url(&endpoint)
        // With the builder's defaults, the transport would take the store for a metadata address.
        .with_client_options(ClientOptions::new())
        .with_retry(no_retries())
        // Batches need Google's JSON API, and their errors do not tell a missing key from a refusal.
        .with_disable_bulk_delete(true)
        .with_http_connector(settings.transport(&SERVICE, ca_location)?)
        .build()
        // Only the credentials can be wrong here, and the library's error may quote them.
        .map_err(|_| format!("{KEY_NAMES} must be the JSON file with a service account's key"))?;
    let address = Arc::new(BucketAddress { service: &SERVICE, endpoint, bucket });
    Ok(CloudStore { client: Box::new(client), address, prefix, tag_kind: TagKind::Generation })
}

/// A builder without a key reads gcloud's login, and then asks the metadata address.
fn builder_with_credentials(settings: &Settings) -> Result<GoogleCloudStorageBuilder, String> {
    let (keys, builder) = (settings.keys, GoogleCloudStorageBuilder::new());
    match settings.value(keys.gcs_key_location.as_deref(), &["GOOGLE_APPLICATION_CREDENTIALS"]) {
        Some(path) => {
            // The message lacks the path, since people put the key itself in its place.
            let bytes = settings.env.files.read_regular(path.as_ref(), KEY_BYTES_MAX);
            let bytes = bytes.map_err(|error| {
                format!("cannot read the file that {KEY_NAMES} names: {}", error.kind())
            })?;
            let text = decode_text(&bytes)
                .map_err(|error| format!("the file that {KEY_NAMES} names: {error}"))?;
            Ok(builder.with_service_account_key(text))
        }
        None if keys.gcs_credentials == StoreCredentials::Platform => Ok(builder),
        None => Err(format!(
            "Google Cloud Storage needs {KEY_NAMES}; for the machine's own service account, set \
             ottla.remote.gcs.credentials=platform"
        )),
    }
}

fn advice(answer: &Answer) -> Option<&'static str> {
    Some(match (answer.status, answer.code.as_str()) {
        (401, _) => "check the key in ottla.remote.gcs.key.location, and this machine's clock",
        (_, "AccessDenied") => {
            "the service account must be allowed to get, create, list and delete"
        }
        (_, "NoSuchBucket" | "InvalidBucketName") => "create the bucket, or check ottla.remote.url",
        _ => return None,
    })
}
