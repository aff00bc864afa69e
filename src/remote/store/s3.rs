//! S3: its settings, the `AWS_*` variables where those are silent, and the advice for its refusals.

use std::sync::Arc;

use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredentialProvider, Checksum,
};

use super::answer::Answer;
use super::cloud::{CloudStore, TagKind};
use super::errors::{BucketAddress, Service};
use super::settings::{
    Location, Settings, is_name, no_retries, parse_endpoint, trimmed, trimmed_secret,
};
use ottla_base::common::Secret;
use ottla_base::env::Env;
use ottla_config::{
    BrokerConfig, EtagStyle, RemoteKeys, S3Checksum, S3Encryption, StoreCredentials,
};

pub(super) const SERVICE: Service = Service { name: "S3", settings: "ottla.remote.s3", advice };
/// The region of Cloudflare's R2, which Amazon does not have.
const R2_REGION: &str = "auto";
/// Only its words tell that a put lacks a checksum, since Amazon's code is just `InvalidRequest`.
const CHECKSUM_WORDS: [&str; 3] = ["content-md5", "x-amz-checksum", "object lock"];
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

pub(super) fn open(settings: &Settings, location: Location) -> Result<CloudStore, String> {
    let (keys, Location { bucket, prefix }) = (settings.keys, location);
    let region = settings.value(keys.s3_region.as_deref(), &["AWS_REGION", "AWS_DEFAULT_REGION"]);
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    if !is_name(&region) {
        return Err("ottla.remote.s3.region (or AWS_REGION) is no name like eu-west-1".into());
    }
    let endpoint = endpoint(settings, &region)?;
    let ca_location = settings.value(keys.s3_ca_location.as_deref(), &["AWS_CA_BUNDLE"]);
    let builder = builder_with_credentials(settings)?;
    let builder = with_checksum(builder, keys.s3_checksum);
    let client = with_encryption(builder, keys)?
        .with_bucket_name(&bucket)
        .with_region(region)
        .with_endpoint(&endpoint)
        // TLS protects the bytes already, and SHA-256 would cost more than all the rest.
        .with_unsigned_payload(endpoint.starts_with("https:"))
        .with_retry(no_retries())
        .with_http_connector(settings.transport(&SERVICE, ca_location)?)
        .build()
        .map_err(|error| error.to_string())?;
    let tag_kind = match keys.s3_etags {
        EtagStyle::Quoted => TagKind::Etag,
        EtagStyle::Bare => TagKind::BareEtag,
    };
    let address = Arc::new(BucketAddress { service: &SERVICE, endpoint, bucket });
    Ok(CloudStore { client: Box::new(client), address, prefix, tag_kind })
}

/// The keys of the machine's, the container's or the pod's role. Asking for them may go to a metadata address.
pub struct PlatformKeys(AwsCredentialProvider);

impl PlatformKeys {
    /// It makes no request.
    pub fn new(region: &str, env: &Env) -> Result<Self, String> {
        let defaults = BrokerConfig::default().remote;
        let keys = &RemoteKeys { s3_credentials: StoreCredentials::Platform, ..defaults };
        let settings = Settings { keys, variables: &|name| std::env::var(name).ok(), env };
        let ca_location = settings.value(None, &["AWS_CA_BUNDLE"]);
        // The library has its providers only as a part of a bucket's client.
        let client = builder_with_credentials(&settings)?
            .with_bucket_name("none")
            .with_region(region)
            .with_retry(no_retries())
            .with_http_connector(settings.transport(&SERVICE, ca_location)?)
            .build();
        Ok(Self(client.map_err(|error| error.to_string())?.credentials().clone()))
    }

    /// The key's id, its secret and any token. They are renewed before they expire.
    pub async fn get(&self) -> Result<(String, Secret, Option<Secret>), String> {
        let keys = self.0.get_credential().await.map_err(|error| error.to_string())?;
        Ok((
            keys.key_id.clone(),
            Secret::new(&*keys.secret_key),
            keys.token.as_deref().map(Secret::new),
        ))
    }
}

fn endpoint(settings: &Settings, region: &str) -> Result<String, &'static str> {
    let variables = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
    let text = match settings.value(settings.keys.s3_endpoint.as_deref(), &variables) {
        Some(text) => text,
        None if region == R2_REGION => {
            return Err("the region `auto` needs ottla.remote.s3.endpoint");
        }
        None if region.starts_with("cn-") => format!("s3.{region}.amazonaws.com.cn"),
        None => format!("s3.{region}.amazonaws.com"),
    };
    parse_endpoint(&text)
        .ok_or("ottla.remote.s3.endpoint (or AWS_ENDPOINT_URL) must be http[s]://HOST[:PORT]")
}

/// A builder without keys asks the platform, in the end at its metadata address.
fn builder_with_credentials(settings: &Settings) -> Result<AmazonS3Builder, &'static str> {
    let keys = settings.keys;
    let own_id = trimmed(keys.s3_access_key_id.as_deref());
    let id = settings.value(own_id.as_deref(), &["AWS_ACCESS_KEY_ID"]);
    let own_secret = trimmed_secret(&keys.s3_secret_access_key);
    let secret = settings.value(own_secret.as_deref(), &["AWS_SECRET_ACCESS_KEY"]);
    // A token belongs to the key that was exported with it.
    let token = settings.value(None, &["AWS_SESSION_TOKEN"]).filter(|_| own_id.is_none());
    // These become parts of headers.
    if id.iter().chain(&token).any(|text| text.contains(char::is_control)) {
        return Err("ottla.remote.s3.access.key.id (or AWS_ACCESS_KEY_ID, AWS_SESSION_TOKEN) \
                    has a control character");
    }
    let mut builder = AmazonS3Builder::new();
    match (id, secret) {
        (Some(id), Some(secret)) => {
            builder = token.into_iter().fold(builder, AmazonS3Builder::with_token);
            Ok(builder.with_access_key_id(id).with_secret_access_key(secret))
        }
        (None, None) if keys.s3_credentials == StoreCredentials::Platform => {
            for (name, key) in PLATFORM_VARIABLES {
                if let Some(value) = settings.value(None, &[name]) {
                    builder = builder.with_config(key, value.trim_end_matches('/'));
                }
            }
            Ok(builder)
        }
        _ => Err("S3 needs both ottla.remote.s3.access.key.id and \
                  ottla.remote.s3.secret.access.key (or AWS_ACCESS_KEY_ID and \
                  AWS_SECRET_ACCESS_KEY); for a role, set neither, and \
                  ottla.remote.s3.credentials=platform"),
    }
}

fn with_checksum(builder: AmazonS3Builder, checksum: S3Checksum) -> AmazonS3Builder {
    match checksum {
        S3Checksum::None => builder,
        S3Checksum::Sha256 => builder.with_checksum_algorithm(Checksum::SHA256),
        S3Checksum::Crc64Nvme => builder.with_checksum_algorithm(Checksum::CRC64NVME),
    }
}

fn with_encryption(
    mut builder: AmazonS3Builder,
    keys: &RemoteKeys,
) -> Result<AmazonS3Builder, String> {
    let key_id = trimmed(keys.s3_kms_key_id.as_deref());
    let algorithm = match keys.s3_encryption {
        S3Encryption::Kms => "aws:kms",
        // To ignore them would store the objects under another key than the operator thinks.
        _ if key_id.is_some() || keys.s3_kms_bucket_key => {
            return Err("ottla.remote.s3.kms.key.id and ottla.remote.s3.kms.bucket.key need \
                        ottla.remote.s3.encryption=sse-kms"
                .into());
        }
        S3Encryption::S3 => "AES256",
        S3Encryption::None => return Ok(builder),
    };
    if let Some(key_id) = key_id {
        if !key_id.chars().all(|it| it.is_ascii_graphic()) {
            return Err("ottla.remote.s3.kms.key.id is no id, alias or ARN of a key".into());
        }
        builder = builder.with_sse_kms_encryption(key_id);
    }
    if keys.s3_kms_bucket_key {
        builder = builder.with_bucket_key(true);
    }
    // The library exports no name for this option.
    let option = "aws_server_side_encryption".parse::<Key>().map_err(|error| error.to_string())?;
    Ok(builder.with_config(option, algorithm))
}

fn advice(answer: &Answer) -> Option<&'static str> {
    let words = answer.words.to_ascii_lowercase();
    let lacks_checksum = CHECKSUM_WORDS.iter().any(|it| words.contains(it));
    Some(match (answer.status, answer.code.as_str()) {
        (400, code) if lacks_checksum || code == "MissingContentMD5" => {
            "a bucket with Object Lock needs ottla.remote.s3.checksum=sha256"
        }
        (_, "InvalidAccessKeyId") => "the key is unknown; check ottla.remote.s3.access.key.id",
        (_, "SignatureDoesNotMatch") => "check ottla.remote.s3.secret.access.key",
        (_, "ExpiredToken" | "InvalidToken") => "renew AWS_SESSION_TOKEN and its keys",
        (_, "NoSuchBucket" | "InvalidBucketName") => "create the bucket, or check ottla.remote.url",
        (_, "RequestTimeTooSkewed") => "the clocks of this machine and of the store differ",
        (_, "AccessDenied") => {
            "the key or role must be allowed to get, put, list and delete, and to use any KMS key; \
             the bucket's policy may also demand ottla.remote.s3.encryption=sse-s3 or sse-kms"
        }
        (_, "InvalidRegionName") => "R2 needs ottla.remote.s3.region=auto",
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed" | "InvalidRegion") => {
            "check ottla.remote.s3.region"
        }
        _ => return None,
    })
}
