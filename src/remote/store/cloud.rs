//! The calls of S3, Azure Blob Storage and Google Cloud Storage, which the library makes alike.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, PutMode, PutPayload, UpdateVersion};

use super::StoreError::{Conflict, Refused};
use super::answer::Answer;
use super::errors::{BucketAddress, find_answer};
use super::transport::FRAME_BYTES;
use super::{Object, Precondition, Store, StoreCall, StoreError, Tag};

/// What a service compares in a conditional put.
#[derive(Clone, Copy)]
pub(super) enum TagKind {
    Etag,
    /// An ETag without its quotes.
    BareEtag,
    /// The number that Google gives to each content of an object.
    Generation,
}

pub(super) struct CloudStore {
    pub client: Box<dyn ObjectStore>,
    pub address: Arc<BucketAddress>,
    /// It is empty or ends with `/`.
    pub prefix: String,
    pub tag_kind: TagKind,
}

impl CloudStore {
    fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{key}", self.prefix)).map_err(|error| Refused(error.to_string()))
    }

    fn tag(&self, e_tag: Option<&str>, generation: Option<&str>) -> Result<Tag, StoreError> {
        // R2 may mark the tag of a get as weak, and `If-Match` matches no weak tag.
        let e_tag = e_tag.map(|it| it.trim_start_matches("W/"));
        let (name, text) = match self.tag_kind {
            TagKind::Etag => ("ETag", e_tag),
            TagKind::BareEtag => ("ETag", e_tag.map(|it| it.trim_matches('"'))),
            TagKind::Generation => ("generation", generation),
        };
        let text = text.ok_or_else(|| self.address.wrong_server(&format!("sends no {name}")))?;
        Ok(Tag(text.to_owned()))
    }
}

fn put_mode(precondition: &Precondition) -> PutMode {
    match precondition {
        Precondition::None => PutMode::Overwrite,
        Precondition::Absent => PutMode::Create,
        // Each service reads only the field that it compares.
        Precondition::Unchanged(Tag(tag)) => {
            PutMode::Update(UpdateVersion { e_tag: Some(tag.clone()), version: Some(tag.clone()) })
        }
    }
}

impl Store for CloudStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreCall<'a, Option<Object>> {
        Box::pin(async move {
            let (path, address) = (self.path(key)?, self.address.clone());
            let object = match self.client.get_opts(&path, GetOptions::default()).await {
                Err(error) if find_answer(&error).is_some_and(Answer::is_missing_key) => {
                    return Ok(None);
                }
                result => result.map_err(|error| address.explain(&error))?,
            };
            let tag = self.tag(object.meta.e_tag.as_deref(), object.meta.version.as_deref())?;
            let body = object.into_stream().map_err(move |error| address.explain(&error)).boxed();
            Ok(Some(Object { tag, body }))
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        only: Precondition,
    ) -> StoreCall<'a, Tag> {
        let payload: PutPayload = parts
            .iter()
            .flat_map(|part| part.chunks(FRAME_BYTES).map(move |frame| part.slice_ref(frame)))
            .collect();
        Box::pin(async move {
            let path = self.path(key)?;
            // Google also answers 412 when a policy forbids the put.
            let is_conflict = |answer: &Answer| only != Precondition::None && answer.is_conflict();
            match self.client.put_opts(&path, payload, put_mode(&only).into()).await {
                Ok(result) => self.tag(result.e_tag.as_deref(), result.version.as_deref()),
                Err(error) if find_answer(&error).is_some_and(is_conflict) => Err(Conflict),
                Err(error) => Err(self.address.explain(&error)),
            }
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreCall<'a, Vec<String>> {
        Box::pin(async move {
            let path = self.path(folder.trim_start_matches('/'))?;
            let result = self.client.list_with_delimiter(Some(&path)).await;
            let listing = result.map_err(|error| self.address.explain(&error))?;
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
                if let Err(error) = result {
                    self.address.check_deletion(&error)?;
                }
            }
            Ok(())
        })
    }
}
