//! Every object ends with its format number and a CRC-32C of all before that checksum. What is not
//! batches is a Protobuf message, so a later release can add fields without a new number.

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use prost::Message;

use crate::store::{Precondition, Store, StoreError};
use ottla_config::Moment;

/// The manifest of a partition of 500 TB is still smaller.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// What the writers of a bucket have done. Only `cluster` has the later number, which keeps releases
/// before 0.5.0 out of all the rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum BucketFormat {
    /// Uploads ended at the last stable offset. Such a bucket takes up the next format when it is claimed.
    StableRecords = 1,
    /// Uploads reach the high watermark, and include the state of transactions. There may be points.
    CommittedRecords = 2,
}

pub(crate) type Body = BoxStream<'static, Result<Bytes, StoreError>>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the object `{0}` is missing from the bucket")]
    Missing(String),
    #[error("the object `{key}` in the bucket {problem}")]
    Unreadable { key: String, problem: &'static str },
    #[error("a later leader has written the partition's manifest")]
    Fenced,
    #[error("the bucket lacks the object `cluster`; check ottla.remote.url and any endpoint")]
    NoOwner,
    #[error(
        "the bucket has no restore point for {0}; `ottla tools bucket list` shows those that it has"
    )]
    NoMoment(Moment),
    #[error("the restore point {0} has not come yet; check its zone")]
    FutureMoment(Moment),
    #[error(
        "a restore to {0} has not ended, so the bucket's newest state is a mix; repeat that restore, or \
         choose a restore point from before it, which `ottla tools bucket list` shows"
    )]
    HalfRestored(String),
    #[error(
        "at {0} a restore was taking the partitions back, so they were a mix; the last time before \
         that restore is {1}"
    )]
    MomentInRestore(Moment, Moment),
    #[error("the folder `{0}` in the bucket has lost its state of {1}, or that was purged")]
    NoState(String, Moment),
}

impl RemoteError {
    /// Whether the store answers, but without the object as it was written.
    pub fn is_loss(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Unreadable { .. } | Self::NoState(..))
    }

    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Store(StoreError::Unavailable(_)))
    }

    pub(crate) fn unreadable(key: &str, problem: &'static str) -> Self {
        Self::Unreadable { key: key.to_owned(), problem }
    }
}

/// A checksum begins with the key, so that an object in another's place counts as corrupt.
pub(crate) fn crc_of_key(key: &str) -> u32 {
    crc32c::crc32c(key.as_bytes())
}

/// Returns the end of an object. `crc` is the checksum of what precedes it.
pub(crate) fn encode(message: &impl Message, crc: u32) -> Bytes {
    encode_in(BucketFormat::StableRecords, message, crc)
}

pub(crate) fn encode_in(format: BucketFormat, message: &impl Message, crc: u32) -> Bytes {
    let mut bytes = message.encode_to_vec();
    bytes.extend(i32::from(format).to_be_bytes());
    bytes.extend(crc32c::crc32c_append(crc, &bytes).to_be_bytes());
    bytes.into()
}

pub(crate) fn decode<M: Message + Default>(bytes: &[u8], crc: u32) -> Result<M, &'static str> {
    let (checked, checksum) = bytes.split_last_chunk().ok_or("is cut short")?;
    if crc32c::crc32c_append(crc, checked) != u32::from_be_bytes(*checksum) {
        return Err("is corrupt, or was not written under this name by Ottla");
    }
    let (message, format) = checked.split_last_chunk().ok_or("is cut short")?;
    BucketFormat::try_from(i32::from_be_bytes(*format)).map_err(|_| "has a later format")?;
    M::decode(message).map_err(|_| "is malformed")
}

/// Appends the rest of `body` to `bytes`, and decodes them.
pub(crate) async fn read_message<M: Message + Default>(
    key: &str,
    mut body: Body,
    mut bytes: Vec<u8>,
    crc: u32,
) -> Result<M, RemoteError> {
    while let Some(part) = body.try_next().await? {
        bytes.extend_from_slice(&part);
        if bytes.len() > MESSAGE_BYTES_MAX {
            return Err(RemoteError::unreadable(key, "is too large"));
        }
    }
    decode(&bytes, crc).map_err(|problem| RemoteError::unreadable(key, problem))
}

/// Also returns the precondition of a swap from what was read.
pub(crate) async fn get_message<M: Message + Default>(
    store: &dyn Store,
    key: &str,
) -> Result<(Option<M>, Precondition), RemoteError> {
    let Some(object) = store.get(key).await? else { return Ok((None, Precondition::Absent)) };
    let message = read_message(key, object.body, Vec::new(), crc_of_key(key)).await?;
    Ok((Some(message), Precondition::Unchanged(object.tag)))
}
