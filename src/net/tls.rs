//! The TLS handshakes of accepted and of outgoing connections.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};

use rustls::{
    AlertDescription, CertificateError, ClientConnection, Connection, OtherError, PeerIncompatible,
    PeerMisbehaved, ServerConnection,
};
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};

use super::HandshakeWorkers;
use super::pending_logins::PendingLogin;
use ottla_base::env::Stream;
use ottla_security::tls::{ListenerTls, server_name};

/// With more, the data behind a handshake's last message could overfill rustls's buffer.
const READ_BYTES: usize = 4 << 10;
const ALERT_RECORD: u8 = 21;
const HANDSHAKE_RECORD: u8 = 22;
/// An unencrypted fatal alert, without its last byte, which is the description.
const ALERT_PREFIX: [u8; 6] = [ALERT_RECORD, 3, 3, 0, 2, 2];

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("the peer does not speak TLS")]
    NotTls,
    #[error("a health check has tried it without TLS")]
    HealthCheck,
    #[error("the peer speaks neither TLS 1.2 nor TLS 1.3")]
    OldVersion,
    #[error(
        "the peer asks for a server name that is malformed or, like `kafka.2`, ends in a number; \
         let it connect by another name"
    )]
    ServerName,
    /// rustls would print the reason inside the names of its own types.
    #[error("invalid peer certificate: {0}")]
    Certificate(OtherError),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Does the server's part of the handshake, and sends the alert if that fails. The result is for
/// [`Stream::start_tls`].
pub async fn accept(
    stream: &mut Stream,
    tls: &ListenerTls,
    workers: &HandshakeWorkers,
    pending: &PendingLogin,
) -> Result<Box<Connection>, HandshakeError> {
    // A silent peer costs no TLS state.
    let mut input = read_some(stream).await?;
    if input[0] != HANDSHAKE_RECORD {
        let description = u8::from(AlertDescription::InternalError);
        stream.write_all(&[&ALERT_PREFIX[..], &[description]].concat()).await?;
        if input.get(size_of::<i32>()..).is_some_and(crate::observer::is_health_check) {
            return Err(HandshakeError::HealthCheck);
        }
        return Err(HandshakeError::NotTls);
    }
    let mut session = Box::new(Connection::from(ServerConnection::new(tls.server_config())?));
    let mut received_bytes = 0;
    loop {
        received_bytes += input.len();
        pending.charge(received_bytes);
        let processing = workers.run(pending, move || (process(&mut session, &input), session));
        let result;
        (result, session) = processing.await?;
        let mut output = take_output(&mut session)?;
        if let Err(error) = result {
            use_kafkas_alert(&mut output, &error);
            // The reason matters more than whether the peer has heard it.
            let _ = stream.write_all(&output).await;
            return Err(error);
        }
        stream.write_all(&output).await?;
        drop(output);
        if !session.is_handshaking() {
            return Ok(session);
        }
        input = read_some(stream).await?;
    }
}

/// Does the client's part of the handshake with `host`, and encrypts `stream` from then on.
pub async fn connect(
    stream: &mut Stream,
    config: Arc<rustls::ClientConfig>,
    host: &str,
) -> Result<(), HandshakeError> {
    let name = server_name(host).map_err(io::Error::other)?;
    let mut session = Box::new(Connection::from(ClientConnection::new(config, name)?));
    let mut result = Ok(());
    loop {
        let output = take_output(&mut session)?;
        let written = stream.write_all(&output).await;
        result?;
        written?;
        if !session.is_handshaking() {
            stream.start_tls(*session);
            return Ok(());
        }
        let input = read_some(stream).await?;
        result = process(&mut session, &input);
    }
}

/// Returns at least one byte. No buffer is held while it waits.
pub async fn read_some(stream: &mut Stream) -> io::Result<Vec<u8>> {
    poll_fn(|cx| {
        let mut space = [0; READ_BYTES];
        let mut received = ReadBuf::new(&mut space);
        ready!(Pin::new(&mut *stream).poll_read(cx, &mut received))?;
        Poll::Ready(match received.filled() {
            [] => Err(io::ErrorKind::UnexpectedEof.into()),
            bytes => Ok(bytes.to_vec()),
        })
    })
    .await
}

fn process(session: &mut Connection, mut input: &[u8]) -> Result<(), HandshakeError> {
    while !input.is_empty() && session.read_tls(&mut input)? > 0 {
        session.process_new_packets().map_err(|error| match error {
            // Clients before TLS 1.2 lack this extension, which rustls looks for before the version.
            rustls::Error::PeerIncompatible(
                PeerIncompatible::SignatureAlgorithmsExtensionRequired,
            ) => HandshakeError::OldVersion,
            rustls::Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName) => {
                HandshakeError::ServerName
            }
            rustls::Error::InvalidCertificate(CertificateError::Other(reason)) => {
                HandshakeError::Certificate(reason)
            }
            error => error.into(),
        })?;
    }
    Ok(())
}

fn take_output(session: &mut Connection) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    while session.wants_write() {
        session.write_tls(&mut output)?;
    }
    Ok(output)
}

/// Replaces rustls's alert where Java has another. One that is already encrypted has to stay.
fn use_kafkas_alert(output: &mut [u8], error: &HandshakeError) {
    let Some([prefix @ .., description]) = output.last_chunk_mut::<7>() else { return };
    if *prefix != ALERT_PREFIX {
        return;
    }
    *description = u8::from(match AlertDescription::from(*description) {
        _ if matches!(error, HandshakeError::OldVersion) => AlertDescription::ProtocolVersion,
        // The listener has no key.
        AlertDescription::AccessDenied => AlertDescription::HandshakeFailure,
        AlertDescription::CertificateRequired => AlertDescription::BadCertificate,
        other => other,
    });
}
