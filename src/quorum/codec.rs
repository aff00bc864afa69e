//! The format of the messages between members. All integers are little-endian, as in the WAL, whose
//! layout of entries and snapshot pointers they share.
//!
//! ```text
//! message = version u16, version_min u16, version_max u16,
//!           sender, recipient, kind u8, body, tagged fields
//! ```
//!
//! The three versions begin every message of every release. A response has the version of its
//! request; to a version that it cannot read, a member answers with the three alone and 0 as the
//! first. Tagged fields are Kafka's: a count, then a tag, a size and the data of each. One has
//! the lineage of the sender's history, and one the later fields of the body. Unknown ones are skipped.
//!
//! The decoder also rejects what Raft assumes never to happen, such as entries with a gap.

use bytes::{Buf, BufMut, Bytes};
use openraft::EntryPayload;
use uuid::Uuid;

use super::batches;
use super::checkpoint::CheckpointId;
use super::divergence::LogMark;
use super::frame::{
    FRAME_BYTES_MAX, WalFrame, get_member, get_optional_log_id, get_string, put_member,
    put_optional_log_id, put_string,
};
use super::message::{
    AppendRequest, HeartbeatResponse, HelloResponse, Message, Refusal, Request, Response, Sender,
    SnapshotRequest, VersionRange,
};
use super::origin::Origin;
use super::types::{LogId, Membership, RaftEntry};
use ottla_base::common::varint;

/// The size limit of an address or a cluster id.
pub(super) const TEXT_BYTES_MAX: usize = 1_024;
/// The size limit of a frame with a membership, which grows when it is decoded.
const MEMBERSHIP_BYTES_MAX: usize = 256 << 10;
const ENTRIES_MAX: u32 = 4_096;
/// Terms become Kafka's epochs.
const TERM_MAX: u64 = i32::MAX as u64;
/// Indexes stay far from where arithmetic on them would overflow.
const INDEX_MAX: u64 = 1 << 62;
const LINEAGE_TAG: u32 = 0;
const EXTENSION_TAG: u32 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DecodeError {
    /// The peer cannot read our version, or we cannot read the peer's. It supports this range.
    Version(VersionRange),
    Malformed,
}

/// A decoded message, with its version and the versions that its sender supports.
#[derive(Debug, PartialEq)]
pub(super) struct VersionedMessage<B> {
    pub version: u16,
    pub range: VersionRange,
    pub message: Message<B>,
}

pub(super) trait MessageBody: Sized {
    fn encode(&self, out: &mut Vec<u8>);
    fn decode(input: &mut Bytes) -> Option<Self>;
    /// Appends the fields that the first releases do not know, if any is set.
    fn encode_extension(&self, out: &mut Vec<u8>);
    fn decode_extension(&mut self, input: &mut Bytes) -> Option<()>;
}

fn encode_versions(version: u16) -> Vec<u8> {
    let VersionRange { min, max } = VersionRange::SUPPORTED;
    [version, min, max].into_iter().flat_map(u16::to_le_bytes).collect()
}

/// The answer to a request whose version this release cannot read.
pub(super) fn encode_version_refusal() -> Bytes {
    encode_versions(0).into()
}

pub(super) fn encode<B: MessageBody>(message: &Message<B>, version: u16) -> Bytes {
    let Message { sender, recipient, body } = message;
    let mut out = encode_versions(version);
    put_member(&mut out, sender.key);
    put_string(&mut out, &sender.address);
    put_string(&mut out, sender.cluster_id.as_deref().unwrap_or_default());
    let origin = sender.origin.unwrap_or_default();
    out.put_u128_le(origin.history_id.as_u128());
    put_flags(&mut out, &[recipient.is_some()]);
    put_member(&mut out, recipient.unwrap_or_default());
    body.encode(&mut out);
    let (mut lineage, mut extension) = (Vec::new(), Vec::new());
    origin.put_lineage(&mut lineage);
    body.encode_extension(&mut extension);
    let fields = [(LINEAGE_TAG, lineage), (EXTENSION_TAG, extension)];
    let fields = fields.iter().filter(|(_, data)| !data.is_empty());
    varint::write_u32(&mut out, fields.clone().count() as u32);
    for (tag, data) in fields {
        varint::write_u32(&mut out, *tag);
        varint::write_u32(&mut out, data.len() as u32);
        out.extend_from_slice(data);
    }
    out.into()
}

pub(super) fn decode<B: MessageBody>(mut input: Bytes) -> Result<VersionedMessage<B>, DecodeError> {
    let mut next = || input.try_get_u16_le().map_err(|_| DecodeError::Malformed);
    let version = next()?;
    let range = VersionRange { min: next()?, max: next()? };
    if (VersionRange { min: version, max: version }).settle().is_none() {
        return Err(DecodeError::Version(range));
    }
    let message = decode_message(&mut input).ok_or(DecodeError::Malformed)?;
    Ok(VersionedMessage { version, range, message })
}

fn decode_message<B: MessageBody>(input: &mut Bytes) -> Option<Message<B>> {
    let (key, address) = (get_member(input)?, get_text(input)?);
    let cluster_id = Some(get_text(input)?).filter(|id| !id.is_empty());
    let history_id = Uuid::from_u128(input.try_get_u128_le().ok()?);
    let mut origin = Origin::of_founding(history_id);
    let recipient = get_flag(input)?.then_some(get_member(input)?);
    let mut body = B::decode(input)?;
    let mut rest = &input[..];
    for _ in 0..varint::read_u32(&mut rest).ok()? {
        let tag = varint::read_u32(&mut rest).ok()?;
        let size = varint::read_u32(&mut rest).ok()?;
        let (data, after) = rest.split_at_checked(size as usize)?;
        match tag {
            LINEAGE_TAG => origin = Origin::with_lineage(history_id, &mut input.slice_ref(data))?,
            EXTENSION_TAG => body.decode_extension(&mut input.slice_ref(data))?,
            _ => {}
        }
        rest = after;
    }
    let origin = (!history_id.is_nil()).then_some(origin);
    let sender = Sender { key, address, cluster_id, origin };
    rest.is_empty().then_some(Message { sender, recipient, body })
}

impl MessageBody for Request {
    fn encode_extension(&self, out: &mut Vec<u8>) {
        if let Self::Append(AppendRequest { previous_checksum: Some(checksum), .. }) = self {
            out.put_u32_le(*checksum);
        }
    }

    fn decode_extension(&mut self, input: &mut Bytes) -> Option<()> {
        if let Self::Append(append) = self {
            append.previous_checksum = Some(input.try_get_u32_le().ok()?);
        }
        Some(())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Hello => out.put_u8(0),
            Self::Join => out.put_u8(1),
            Self::Heartbeat { term, committed } => {
                put_kind_and_term(out, 2, *term);
                put_optional_log_id(out, committed.as_ref());
            }
            Self::PreVote { last_log_id, resigned_term } => {
                put_kind_and_term(out, 3, *resigned_term);
                put_optional_log_id(out, last_log_id.as_ref());
            }
            Self::Vote { term, last_log_id } => {
                put_kind_and_term(out, 4, *term);
                put_optional_log_id(out, last_log_id.as_ref());
            }
            Self::Resign { term, successor } => {
                put_kind_and_term(out, 5, *term);
                put_member(out, *successor);
            }
            Self::Append(append) => {
                put_kind_and_term(out, 6, append.term);
                put_optional_log_id(out, append.previous.as_ref());
                put_optional_log_id(out, append.committed.as_ref());
                out.put_u32_le(append.entries.len() as u32);
                for entry in &append.entries {
                    put_frame(out, &WalFrame::Entry(entry.clone()));
                }
            }
            Self::Snapshot(chunk) => {
                put_kind_and_term(out, 7, chunk.term);
                put_frame(out, &WalFrame::Snapshot(chunk.meta.clone()));
                out.put_u64_le(chunk.position);
                put_flags(out, &[chunk.is_last]);
                out.put_u32_le(chunk.bytes.len() as u32);
                out.extend_from_slice(&chunk.bytes);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Option<Self> {
        Some(match input.try_get_u8().ok()? {
            0 => Self::Hello,
            1 => Self::Join,
            2 => Self::Heartbeat { term: get_term(input)?, committed: get_position(input)? },
            3 => {
                Self::PreVote { resigned_term: get_term(input)?, last_log_id: get_position(input)? }
            }
            4 => Self::Vote { term: get_term(input)?, last_log_id: get_position(input)? },
            5 => Self::Resign { term: get_term(input)?, successor: get_member(input)? },
            6 => Self::Append(get_append(input)?),
            7 => Self::Snapshot(get_snapshot_chunk(input)?),
            _ => return None,
        })
    }
}

fn get_append(input: &mut Bytes) -> Option<AppendRequest> {
    let term = get_term(input)?;
    let previous = get_position(input)?;
    let committed = get_position(input)?;
    let count = input.try_get_u32_le().ok().filter(|count| *count <= ENTRIES_MAX)?;
    let mut entries = Vec::new();
    let mut last = previous;
    for _ in 0..count {
        let WalFrame::Entry(entry) = get_frame(input)? else { return None };
        let id = entry.log_id;
        let follows = id.index == last.map_or(0, |last| last.index + 1) && Some(id) > last;
        if !follows || !has_valid_payload(&entry) {
            return None;
        }
        last = Some(id);
        entries.push(entry);
    }
    let is_within_term = last.is_none_or(|last| last.leader_id.term <= term);
    is_within_term.then_some(AppendRequest {
        term,
        previous,
        previous_checksum: None,
        committed,
        entries,
    })
}

/// An entry that cannot be applied would stop the member, and again at each restart.
fn has_valid_payload(entry: &RaftEntry) -> bool {
    match &entry.payload {
        EntryPayload::Blank => true,
        EntryPayload::Normal(proposal) => batches::decode_batches(&proposal.0).is_ok(),
        EntryPayload::Membership(membership) => is_valid_membership(membership),
    }
}

fn is_valid_membership(membership: &Membership) -> bool {
    let configs = membership.get_joint_config();
    matches!(configs.len(), 1 | 2) && configs.iter().all(|voters| !voters.is_empty())
}

fn get_snapshot_chunk(input: &mut Bytes) -> Option<SnapshotRequest> {
    let term = get_term(input)?;
    let WalFrame::Snapshot(meta) = get_frame(input)? else { return None };
    let last = meta.last_log_id?;
    let membership_id = (*meta.last_membership.log_id())?;
    let is_valid = last.leader_id.term <= term
        && last.index <= INDEX_MAX
        && membership_id <= last
        && membership_id.index <= last.index
        && is_valid_membership(meta.last_membership.membership())
        && CheckpointId::parse(&meta.snapshot_id).is_some();
    let position = input.try_get_u64_le().ok()?;
    let is_last = get_flag(input)?;
    let bytes = get_bytes(input)?;
    is_valid.then_some(SnapshotRequest { term, meta, position, bytes, is_last })
}

impl MessageBody for Response {
    fn encode_extension(&self, out: &mut Vec<u8>) {
        match self {
            Self::Hello(hello) if hello.last_log_id.is_some() => {
                put_optional_log_id(out, hello.last_log_id.as_ref());
                put_flags(out, &[hello.is_leader]);
            }
            Self::Heartbeat(heartbeat) if heartbeat.promise_extension_ms > 0 => {
                out.put_u32_le(heartbeat.promise_extension_ms);
            }
            Self::PreVote { committed: Some(LogMark { id, checksum }), .. } => {
                put_optional_log_id(out, Some(id));
                put_flags(out, &[checksum.is_some()]);
                out.put_u32_le(checksum.unwrap_or_default());
            }
            _ => {}
        }
    }

    fn decode_extension(&mut self, input: &mut Bytes) -> Option<()> {
        match self {
            Self::Hello(hello) => {
                hello.last_log_id = get_position(input)?;
                hello.is_leader = get_flag(input)?;
            }
            Self::Heartbeat(heartbeat) => {
                heartbeat.promise_extension_ms = input.try_get_u32_le().ok()?
            }
            Self::PreVote { committed, .. } => {
                let id = get_position(input)??;
                let checksum = get_flag(input)?.then_some(input.try_get_u32_le().ok()?);
                *committed = Some(LogMark { id, checksum });
            }
            _ => {}
        }
        Some(())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Refused(refusal) => out.extend_from_slice(&[0, *refusal as u8]),
            Self::Done => out.put_u8(1),
            Self::HigherTerm(term) => put_kind_and_term(out, 2, *term),
            Self::Hello(hello) => {
                out.put_u8(3);
                put_flags(out, &[hello.has_log, hello.has_identity, hello.has_leader]);
                put_flags(out, &[hello.knows_caller, hello.may_found]);
            }
            Self::Join { leader_address } => {
                out.put_u8(4);
                put_string(out, leader_address.as_deref().unwrap_or_default());
            }
            Self::Heartbeat(heartbeat) => {
                out.put_u8(5);
                put_flags(out, &[heartbeat.has_promised, heartbeat.needs_append]);
                put_flags(out, &[heartbeat.wants_vote, heartbeat.cannot_call_leader]);
                out.put_i64_le(heartbeat.high_watermark);
            }
            Self::PreVote { is_granted, resigned_term, voted_term, .. } => {
                put_kind_and_term(out, 6, *resigned_term);
                out.put_u64_le(*voted_term);
                put_flags(out, &[*is_granted]);
            }
            Self::Vote { is_granted, term, last_log_id } => {
                put_kind_and_term(out, 7, *term);
                put_flags(out, &[*is_granted]);
                put_optional_log_id(out, last_log_id.as_ref());
            }
            Self::Append { is_matching, has_promised } => {
                out.put_u8(8);
                put_flags(out, &[*is_matching, *has_promised]);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Option<Self> {
        Some(match input.try_get_u8().ok()? {
            0 => Self::Refused(match input.try_get_u8().ok()? {
                0 => Refusal::NotReady,
                1 => Refusal::ForeignCluster,
                2 => Refusal::WrongRecipient,
                3 => Refusal::Promised,
                4 => Refusal::Inconsistent,
                _ => return None,
            }),
            1 => Self::Done,
            2 => Self::HigherTerm(get_term(input)?),
            3 => Self::Hello(HelloResponse {
                has_log: get_flag(input)?,
                has_identity: get_flag(input)?,
                has_leader: get_flag(input)?,
                knows_caller: get_flag(input)?,
                may_found: get_flag(input)?,
                ..HelloResponse::default()
            }),
            4 => Self::Join { leader_address: Some(get_text(input)?).filter(|a| !a.is_empty()) },
            5 => Self::Heartbeat(HeartbeatResponse {
                has_promised: get_flag(input)?,
                promise_extension_ms: 0,
                needs_append: get_flag(input)?,
                wants_vote: get_flag(input)?,
                cannot_call_leader: get_flag(input)?,
                high_watermark: input.try_get_i64_le().ok()?,
            }),
            6 => Self::PreVote {
                resigned_term: get_term(input)?,
                voted_term: get_term(input)?,
                is_granted: get_flag(input)?,
                committed: None,
            },
            7 => Self::Vote {
                term: get_term(input)?,
                is_granted: get_flag(input)?,
                last_log_id: get_position(input)?,
            },
            8 => Self::Append { is_matching: get_flag(input)?, has_promised: get_flag(input)? },
            _ => return None,
        })
    }
}

fn put_kind_and_term(out: &mut Vec<u8>, kind: u8, term: u64) {
    out.put_u8(kind);
    out.put_u64_le(term);
}

fn get_term(input: &mut Bytes) -> Option<u64> {
    input.try_get_u64_le().ok().filter(|term| *term <= TERM_MAX)
}

/// Reads a position in a log, which is `None` before the first entry.
fn get_position(input: &mut Bytes) -> Option<Option<LogId>> {
    let is_bounded = |id: LogId| id.leader_id.term <= TERM_MAX && id.index <= INDEX_MAX;
    get_optional_log_id(input).filter(|id| id.is_none_or(is_bounded))
}

fn put_flags(out: &mut Vec<u8>, flags: &[bool]) {
    out.extend(flags.iter().copied().map(u8::from));
}

fn get_flag(input: &mut Bytes) -> Option<bool> {
    input.try_get_u8().ok().map(|byte| byte != 0)
}

fn get_text(input: &mut Bytes) -> Option<String> {
    get_string(input).filter(|text| text.len() <= TEXT_BYTES_MAX)
}

fn get_bytes(input: &mut Bytes) -> Option<Bytes> {
    let size = input.try_get_u32_le().ok()? as usize;
    (size <= input.len().min(FRAME_BYTES_MAX)).then(|| input.split_to(size))
}

fn put_frame(out: &mut Vec<u8>, frame: &WalFrame) {
    let start = out.len();
    out.put_u32_le(0);
    frame.encode_content(out);
    let size = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&size.to_le_bytes());
}

fn get_frame(input: &mut Bytes) -> Option<WalFrame> {
    let content = get_bytes(input)?;
    if content.len() > MEMBERSHIP_BYTES_MAX && !WalFrame::carries_batches(&content) {
        return None;
    }
    // The log retains its entries, and a slice would retain the connection's whole buffer.
    WalFrame::decode_content(Bytes::copy_from_slice(&content))
}
