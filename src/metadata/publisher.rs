//! Publishes committed metadata on this broker. Records are applied to the image, then subscribers
//! are notified in order, and only then do readers see the new image.

use std::sync::{Arc, Mutex};

use arc_swap::{ArcSwap, Guard};
use tokio::sync::watch;

use super::delta::MetadataDelta;
use super::image::Image;
use ottla_base::common::{Offset, lock};
use ottla_base::machine::{CommitSink, JournalEntry, JournalRecord, Record};
use ottla_protocol::records::metadata::MetadataRecord;

/// Reacts to metadata changes. A subscriber is called under the publisher's lock, so it must not
/// publish or block for long; slow work belongs in a separate task.
pub trait MetadataSubscriber: Send + Sync + 'static {
    /// Handles one change. [`Publisher::image`] returns `delta.after` only after all subscribers
    /// have returned.
    fn on_metadata_update(&self, delta: &MetadataDelta);
}

impl<F: Fn(&MetadataDelta) + Send + Sync + 'static> MetadataSubscriber for F {
    fn on_metadata_update(&self, delta: &MetadataDelta) {
        self(delta);
    }
}

/// A metadata record that this version cannot decode. The node must stop, because it cannot serve
/// metadata that it does not understand.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("metadata record at offset {offset}: {reason}")]
pub struct PublishError {
    pub offset: Offset,
    pub reason: String,
}

/// Holds this broker's current image and notifies subscribers when it changes.
#[derive(Default)]
pub struct Publisher {
    image: ArcSwap<Image>,
    applied_offset: watch::Sender<Offset>,
    failure: watch::Sender<Option<PublishError>>,
    subscribers: Mutex<Vec<Box<dyn MetadataSubscriber>>>,
}

impl Publisher {
    /// Creates a publisher with an empty image at offset 0 and no subscribers.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `subscriber` after the existing ones. If anything has been published, it immediately
    /// receives the delta from an empty image to the current one, so a late subscriber misses
    /// nothing.
    pub fn subscribe(&self, subscriber: impl MetadataSubscriber) {
        let mut subscribers = lock(&self.subscribers);
        let current = self.image.load_full();
        if current.end_offset > 0 {
            subscriber.on_metadata_update(&MetadataDelta::between(Arc::default(), current));
        }
        subscribers.push(Box::new(subscriber));
    }

    pub fn unsubscribe_all(&self) {
        lock(&self.subscribers).clear();
    }

    /// Applies committed entries, which must be in order and without gaps. Entries that are already
    /// applied are skipped, so the log may be reread after a snapshot.
    ///
    /// # Errors
    /// [`PublishError`], in which case nothing is published.
    pub fn publish(&self, entries: &[JournalEntry]) -> Result<(), PublishError> {
        let subscribers = lock(&self.subscribers);
        let before = self.image.load_full();
        let mut after = (*before).clone();
        for entry in entries {
            if entry.position.0 < after.end_offset {
                continue;
            }
            ottla_base::invariant!(
                entry.position.0 == after.end_offset,
                "gap in the metadata log: got {:?}, expected offset {}",
                entry.position,
                after.end_offset
            );
            match entry.record.as_ref().map(|record| decode_record(record, entry.position.0)) {
                Some(Ok(Some(record))) => after.apply(&record, entry.position),
                Some(Err(error)) => return Err(error),
                Some(Ok(None)) | None => after.end_offset = entry.position.0 + 1,
            }
        }
        self.notify_and_store(&subscribers, before, Arc::new(after));
        Ok(())
    }

    /// Replaces the image with a snapshot of the log below `end_offset`. Subscribers receive the
    /// difference from the previous image.
    ///
    /// # Errors
    /// [`PublishError`], in which case nothing is published.
    pub fn publish_snapshot(
        &self,
        end_offset: Offset,
        records: &[JournalRecord],
    ) -> Result<(), PublishError> {
        let subscribers = lock(&self.subscribers);
        let mut after = Image::default();
        for record in records {
            if let Some(record) = decode_record(record, end_offset)? {
                after.apply_record(&record);
            }
        }
        after.end_offset = end_offset;
        self.notify_and_store(&subscribers, self.image.load_full(), Arc::new(after));
        Ok(())
    }

    /// Adopts the image of another publisher of the same log, and shares its memory. An image that
    /// is not newer than the current one is ignored.
    pub fn publish_image(&self, image: Arc<Image>) {
        let subscribers = lock(&self.subscribers);
        let before = self.image.load_full();
        if image.end_offset > before.end_offset {
            self.notify_and_store(&subscribers, before, image);
        }
    }

    /// The current image.
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// Borrows the current image briefly, without updating its reference count.
    pub fn borrow_image(&self) -> Guard<Arc<Image>> {
        self.image.load()
    }

    /// The first offset not yet applied. It advances after the subscribers and the image are
    /// updated.
    pub fn applied_offset(&self) -> watch::Receiver<Offset> {
        self.applied_offset.subscribe()
    }

    /// Holds an error once a record could not be decoded. The image no longer changes after that,
    /// and the node must not start or continue serving.
    pub fn failure(&self) -> watch::Receiver<Option<PublishError>> {
        self.failure.subscribe()
    }

    fn run_unless_failed(&self, update: impl FnOnce() -> Result<(), PublishError>) {
        if self.failure.borrow().is_none()
            && let Err(error) = update()
        {
            tracing::error!(%error, "metadata cannot be read");
            self.failure.send_replace(Some(error));
        }
    }

    fn notify_and_store(
        &self,
        subscribers: &[Box<dyn MetadataSubscriber>],
        before: Arc<Image>,
        after: Arc<Image>,
    ) {
        if before.end_offset == after.end_offset {
            return;
        }
        let delta = MetadataDelta::between(before, after);
        subscribers.iter().for_each(|subscriber| subscriber.on_metadata_update(&delta));
        let end_offset = delta.after.end_offset;
        self.image.store(delta.after);
        self.applied_offset.send_replace(end_offset);
    }
}

impl CommitSink for Publisher {
    fn on_commit(&self, entries: &[JournalEntry]) {
        self.run_unless_failed(|| self.publish(entries));
    }

    fn snapshot(&self) -> Vec<JournalRecord> {
        self.borrow_image().to_records().map(|record| Record::encode(&record)).collect()
    }

    fn install_snapshot(&self, records: &[JournalRecord], end_offset: Offset) {
        self.run_unless_failed(|| self.publish_snapshot(end_offset, records));
    }
}

fn decode_record(
    record: &JournalRecord,
    offset: Offset,
) -> Result<Option<MetadataRecord>, PublishError> {
    let decoded = <MetadataRecord as Record>::decode(record);
    decoded.map_err(|reason| PublishError { offset, reason })
}

/// Builds an image from `records`, starting at offset 0.
#[cfg(test)]
pub fn image_from_records(records: &[MetadataRecord]) -> Image {
    let mut image = Image::default();
    for (offset, record) in records.iter().enumerate() {
        image.apply(record, ottla_base::machine::Position(offset as Offset));
    }
    image
}
