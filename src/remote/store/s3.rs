//! The calls of S3, and what its errors mean to an operator.

use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::StatusCode;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, PutMode, PutPayload, UpdateVersion};
use rustls::CertificateError;

use super::StoreError::{Conflict, Refused, Unavailable};
use super::transport::{Cause, FRAME_BYTES, Failure};
use super::{Object, Precondition, Store, StoreCall, StoreError, Tag};

const NO_S3: &str = "this is no S3 server; check the scheme and port of ottla.remote.s3.endpoint";

pub(super) struct S3Store {
    pub client: AmazonS3,
    pub bucket_url: Arc<str>,
    /// It is empty or ends with `/`.
    pub prefix: String,
}

impl S3Store {
    fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{key}", self.prefix)).map_err(|error| Refused(error.to_string()))
    }

    fn tag(&self, e_tag: Option<String>) -> Result<Tag, StoreError> {
        e_tag.map(Tag).ok_or_else(|| Refused(format!("{} sends no ETag: {NO_S3}", self.bucket_url)))
    }
}

impl Store for S3Store {
    fn get<'a>(&'a self, key: &'a str) -> StoreCall<'a, Option<Object>> {
        Box::pin(async move {
            let (path, url) = (self.path(key)?, self.bucket_url.clone());
            let object = match self.client.get_opts(&path, GetOptions::default()).await {
                Err(error) if is_missing_key(&error) => return Ok(None),
                result => result.map_err(|error| explain(&url, &error))?,
            };
            let tag = self.tag(object.meta.e_tag.clone())?;
            let body = object.into_stream().map_err(move |error| explain(&url, &error)).boxed();
            Ok(Some(Object { tag, body }))
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        only: Precondition,
    ) -> StoreCall<'a, Tag> {
        let mode = match only {
            Precondition::None => PutMode::Overwrite,
            Precondition::Absent => PutMode::Create,
            Precondition::Unchanged(Tag(tag)) => {
                PutMode::Update(UpdateVersion { e_tag: Some(tag), version: None })
            }
        };
        let payload: PutPayload = parts
            .iter()
            .flat_map(|part| part.chunks(FRAME_BYTES).map(move |frame| part.slice_ref(frame)))
            .collect();
        Box::pin(async move {
            let path = self.path(key)?;
            let result = self.client.put_opts(&path, payload, mode.into()).await;
            self.tag(result.map_err(|error| explain(&self.bucket_url, &error))?.e_tag)
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreCall<'a, Vec<String>> {
        Box::pin(async move {
            let path = self.path(folder.trim_start_matches('/'))?;
            let result = self.client.list_with_delimiter(Some(&path)).await;
            let listing = result.map_err(|error| explain(&self.bucket_url, &error))?;
            let folders = listing.common_prefixes.iter().map(|it| (it, "/"));
            let entries = folders.chain(listing.objects.iter().map(|it| (&it.location, "")));
            // Some tools mark a folder with an object of its name.
            let mut names: Vec<String> = entries
                .filter(|(entry, _)| **entry != path)
                .filter_map(|(entry, end)| entry.filename().map(|name| format!("{name}{end}")))
                .collect();
            names.sort();
            Ok(names)
        })
    }

    fn delete(&self, keys: Vec<String>) -> StoreCall<'_, ()> {
        let paths: Result<Vec<_>, _> = keys.iter().map(|key| self.path(key)).collect();
        let results = paths.map(|it| self.client.delete_stream(stream::iter(it).map(Ok).boxed()));
        Box::pin(async move {
            let mut results = results?;
            while let Some(result) = results.next().await {
                let Err(error) = result else { continue };
                // The library tells the error of a single key only as text.
                let text = format!("{}: {error}", self.bucket_url);
                match text.rsplit_once("(code: ").map(|(_, code)| code) {
                    Some("NoSuchKey)") => {}
                    Some("AccessDenied)") => return Err(Refused(text)),
                    Some(_) => return Err(Unavailable(text)),
                    None => return Err(explain(&self.bucket_url, &error)),
                }
            }
            Ok(())
        })
    }
}

fn find_failure<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Failure> {
    error.downcast_ref().or_else(|| find_failure(error.source()?))
}

/// A bare 404 may come from a proxy, and says nothing about the key.
fn is_missing_key(error: &object_store::Error) -> bool {
    let cause = find_failure(error).map(|failure| &failure.cause);
    matches!(cause, Some(Cause::Answer { body, .. }) if element(body, "Code") == "NoSuchKey")
}

/// The text of an XML element, fit for a log line. It is empty if there is none.
fn element(xml: &str, name: &str) -> String {
    let (_, rest) = xml.split_once(&format!("<{name}>")).unwrap_or_default();
    rest.chars().take_while(|it| *it != '<').filter(|it| !it.is_control()).take(200).collect()
}

fn explain(url: &str, error: &object_store::Error) -> StoreError {
    let Some(failure) = find_failure(error) else {
        let advice = "check ottla.remote.s3.endpoint and the credentials";
        return Refused(format!("{url}: {error}; {advice}"));
    };
    if !failure.url.starts_with(url) {
        return Unavailable(format!("ottla.remote.s3.credentials=platform gets no key: {failure}"));
    }
    let tls_error = match &failure.cause {
        Cause::Answer { status, body } => return explain_answer(url, *status, body),
        Cause::Http(error) if error.is_parse() => return Refused(format!("{url}: {NO_S3}")),
        Cause::Io(error) => error.get_ref().and_then(|it| it.downcast_ref::<rustls::Error>()),
        Cause::Http(_) | Cause::Timeout => None,
    };
    match tls_error {
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) => {
            Refused(format!("{url}: {reason}; check ottla.remote.s3.ca.location and the host name"))
        }
        Some(rustls::Error::InvalidMessage(_)) => Refused(format!(
            "{url} does not speak TLS; to do without, begin ottla.remote.s3.endpoint with http://"
        )),
        _ => Unavailable(format!("cannot reach {url}: {}", failure.cause)),
    }
}

pub(super) fn explain_answer(url: &str, status: StatusCode, body: &str) -> StoreError {
    let (status, code) = (status.as_u16(), element(body, "Code"));
    let answer = format!("{url} answers {status} {code}");
    let answer = answer.trim_end();
    let message = element(body, "Message");
    let advice = match (status, code.as_str()) {
        // A swap of an object that is gone gets NoSuchKey.
        (304 | 412, _) | (_, "NoSuchKey") => return Conflict,
        (501, _) => "the store must support conditional writes (If-Match and If-None-Match)",
        // After 409 it is open whether the other writer has won.
        (408 | 409 | 429 | 499.., _) | (_, "RequestTimeout" | "SlowDown" | "IncompleteBody") => {
            return Unavailable(answer.to_owned());
        }
        (_, "") => NO_S3,
        (_, "InvalidAccessKeyId") => "the key is unknown; check ottla.remote.s3.access.key.id",
        (_, "SignatureDoesNotMatch") => "check ottla.remote.s3.secret.access.key",
        (_, "ExpiredToken" | "InvalidToken") => "renew AWS_SESSION_TOKEN and its keys",
        (_, "NoSuchBucket" | "InvalidBucketName") => "create the bucket, or check ottla.remote.url",
        (_, "RequestTimeTooSkewed") => "the clocks of this machine and of the store differ",
        (_, "AccessDenied") => "the key or role must be allowed to get, put, list and delete",
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed" | "InvalidRegion") => {
            return Refused(format!("{answer}: check ottla.remote.s3.region ({message})"));
        }
        _ => message.as_str(),
    };
    Refused(format!("{answer}: {advice}"))
}
