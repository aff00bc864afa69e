//! The entrance for messages from other members. It checks who is speaking to whom, and passes the
//! request to the discovery or to the running member.

use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use ottla_base::common::lock;

use super::codec::{self, DecodeError, VersionedMessage};
use super::discovery::Newcomer;
use super::member::Member;
use super::message::{Message, Refusal, Request, Response, Sender};

/// The bytes are not a message of the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a valid message of the metadata quorum")]
pub struct InvalidMessage;

/// Answers the messages that a [`super::QuorumTransport`] carries. It exists before the quorum
/// does, and tells callers to try again until [`super::QuorumStorage::discover`] has begun.
#[derive(Clone, Default)]
pub struct QuorumInbox(Arc<Mutex<Recipient>>);

#[derive(Clone, Default)]
pub(super) enum Recipient {
    #[default]
    Nobody,
    Newcomer(Arc<Newcomer>),
    /// The reference is weak because a transport, which the member owns, may own the inbox.
    Member(Weak<Member>),
}

impl QuorumInbox {
    pub(super) fn attach(&self, recipient: Recipient) {
        *lock(&self.0) = recipient;
    }

    /// Returns the answer to `message`. The future may be dropped at any time.
    ///
    /// # Errors
    /// [`InvalidMessage`], in which case nothing has changed.
    pub async fn handle(&self, message: Bytes) -> Result<Bytes, InvalidMessage> {
        let VersionedMessage { version, message: request, .. } = match codec::decode(message) {
            Ok(decoded) => decoded,
            Err(DecodeError::Version(_)) => return Ok(codec::encode_version_refusal()),
            Err(DecodeError::Malformed) => return Err(InvalidMessage),
        };
        let recipient = lock(&self.0).clone();
        let mut sender = Sender::default();
        let mut result = Err(Refusal::NotReady);
        match recipient {
            Recipient::Nobody => {}
            Recipient::Newcomer(newcomer) => {
                sender = newcomer.local.clone();
                result = newcomer.respond(&request);
            }
            Recipient::Member(member) => {
                if let Some(member) = member.upgrade() {
                    sender = member.peers.local();
                    if request.sender.supersedes(&sender) {
                        member.on_later_history.notify_one();
                    }
                    member.note_former_peer(&request);
                    result = match check_addressing(&request, &sender) {
                        Ok(()) => member.respond(request.sender, request.body).await,
                        Err(refusal) => Err(refusal),
                    };
                }
            }
        }
        let body = result.unwrap_or_else(Response::Refused);
        Ok(codec::encode(&Message { sender, recipient: None, body }, version))
    }
}

/// Makes sure that a wiped or foreign node never answers for another, nor is heard as one.
fn check_addressing(request: &Message<Request>, local: &Sender) -> Result<(), Refusal> {
    if request.recipient.is_some_and(|key| key != local.key) {
        return Err(Refusal::WrongRecipient);
    }
    match request.body {
        Request::Hello => Ok(()),
        _ if request.sender.cluster_id.is_none() || request.sender.is_foreign_to(local) => {
            Err(Refusal::ForeignCluster)
        }
        _ if request.sender.key == local.key => Err(Refusal::WrongRecipient),
        Request::Join => Ok(()),
        _ if request.recipient.is_none() => Err(Refusal::WrongRecipient),
        // Only a member with a log can stand or lead.
        _ if request.sender.origin.is_none() => Err(Refusal::ForeignCluster),
        _ => Ok(()),
    }
}
