//! Classifies librdkafka's errors and logs as Java's clients would: as exceptions, warnings or
//! noise.

use std::error::Error;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rdkafka::ClientContext;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use super::{kafka_exception, log};
use crate::Exception;
use crate::client::properties::ClientProperties;
use crate::client::transport::not_kafka_error;
use crate::client::{ClientError, librdkafka};
use ottla_protocol::error::ErrorCode;

const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// The librdkafka client context. `role` holds the producer- or consumer-specific state.
pub struct ClientMonitor<R> {
    pub role: R,
    properties: ClientProperties,
    failure: OnceLock<Exception>,
    last_warning: Mutex<Option<Instant>>,
}

impl<R> ClientMonitor<R> {
    pub fn new(role: R, properties: &ClientProperties) -> Self {
        let properties = properties.clone();
        Self { role, properties, failure: OnceLock::new(), last_warning: Mutex::new(None) }
    }

    /// Records a fatal error. Only the first is retained, since it is the root cause.
    pub fn fail(&self, exception: Exception) {
        let _ = self.failure.set(exception);
    }

    pub fn check(&self) -> Result<(), Exception> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    pub fn warn(&self, message: &str) {
        let mut last = self.last_warning.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            log("WARN", message);
        }
    }
}

impl<R: Send + Sync> ClientContext for ClientMonitor<R> {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        Ok(librdkafka::oauth_token(&self.properties)?)
    }

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        // Few brokers listen on the IPv6 address of localhost, and its other address is tried next.
        let is_ipv6_localhost = message.contains("ipv6#[::1]") && message.contains("localhost:");
        match level {
            RDKafkaLogLevel::Debug => log("DEBUG", format!("{facility} {message}")),
            // In TLS 1.3 a broker rejects a client certificate only after the handshake.
            _ if message.contains("SSL alert number") && message.contains("APIVERSION_QUERY") => {
                self.fail(exception_for_code(RDKafkaErrorCode::SSL, Some(message)));
            }
            _ if facility == "FAIL" && !is_ipv6_localhost => self.warn(message),
            RDKafkaLogLevel::Info | RDKafkaLogLevel::Notice => {}
            // A new broker briefly has no producer ids, which Java's producer also ignores.
            _ if ["FAIL", "CONFWARN", "GETPID"].contains(&facility) => {}
            _ => self.warn(message),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        match error.rdkafka_error_code() {
            // Lost connections are already logged, and librdkafka reconnects.
            None
            | Some(
                RDKafkaErrorCode::AllBrokersDown
                | RDKafkaErrorCode::BrokerTransportFailure
                | RDKafkaErrorCode::Resolve,
            ) => {}
            Some(RDKafkaErrorCode::SSL) if reason.contains("unexpected eof") => {}
            // This is fatal only if the group is in use, which the consumer decides.
            Some(RDKafkaErrorCode::GroupAuthorizationFailed) => {}
            Some(
                code @ (RDKafkaErrorCode::Authentication
                | RDKafkaErrorCode::AutoOffsetReset
                | RDKafkaErrorCode::BadCompression
                | RDKafkaErrorCode::BadMessage
                | RDKafkaErrorCode::ClusterAuthorizationFailed
                | RDKafkaErrorCode::Fatal
                | RDKafkaErrorCode::FencedInstanceId
                | RDKafkaErrorCode::GroupMaxSizeReached
                | RDKafkaErrorCode::InconsistentGroupProtocol
                | RDKafkaErrorCode::InvalidGroupId
                | RDKafkaErrorCode::InvalidMessage
                | RDKafkaErrorCode::InvalidSessionTimeout
                | RDKafkaErrorCode::NotImplemented
                | RDKafkaErrorCode::SSL
                | RDKafkaErrorCode::TopicAuthorizationFailed),
            ) => self.fail(exception_for_code(code, Some(reason))),
            Some(_) => self.warn(reason),
        }
    }
}

/// Converts an error to the exception that Java's client would throw.
pub fn exception(error: &KafkaError) -> Exception {
    match (error, error.rdkafka_error_code()) {
        // The error's full text includes the value, which may be a password.
        (KafkaError::ClientConfig(_, reason, ..) | KafkaError::ClientCreation(reason), _) => {
            ClientError::Config(reason.trim().to_owned()).into()
        }
        (_, Some(code)) => exception_for_code(code, None),
        (_, None) => kafka_exception(error),
    }
}

pub fn exception_for_code(code: RDKafkaErrorCode, reason: Option<&str>) -> Exception {
    let text = reason.map_or_else(|| code.to_string(), str::to_owned);
    match code {
        RDKafkaErrorCode::Authentication if text.contains("Unsupported SASL mechanism") => {
            ClientError::SaslMechanism(text).into()
        }
        RDKafkaErrorCode::Authentication => ClientError::Sasl(text).into(),
        RDKafkaErrorCode::SSL => {
            ClientError::Tls(text.replace("ssl.ca.", "ssl.truststore.")).into()
        }
        // librdkafka misreads the start of an HTTP response as a size and suggests raising a limit.
        RDKafkaErrorCode::BadMessage if text.contains("APIVERSION_QUERY") => {
            let address = text.split('/').next().unwrap_or_default();
            kafka_exception(format!("{address}: {}", not_kafka_error()))
        }
        RDKafkaErrorCode::MessageTimedOut | RDKafkaErrorCode::OperationTimedOut => {
            timeout_exception(&text)
        }
        RDKafkaErrorCode::AutoOffsetReset => {
            let is_out_of_range = text.contains("out of range");
            let class = if is_out_of_range { "OffsetOutOfRange" } else { "NoOffsetForPartition" };
            Exception::new(&format!("org.apache.kafka.clients.consumer.{class}Exception"), text)
        }
        _ => match ErrorCode::try_from(code as i16) {
            Ok(code) => Exception::from_code(code, reason),
            Err(_) => kafka_exception(text),
        },
    }
}

pub fn timeout_exception(message: &str) -> Exception {
    Exception::from_code(ErrorCode::RequestTimedOut, Some(message))
}
