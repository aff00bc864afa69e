//! What librdkafka reports, sorted into what Java's clients throw, what they warn of, and noise.

use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};

use super::{kafka_exception, log};
use crate::protocol::error::ErrorCode;
use crate::tools::Exception;
use crate::tools::client::ClientError;
use crate::tools::client::transport::not_kafka;

const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// The context of a client. `role` has what only a producer or only a consumer needs.
pub struct Monitor<R> {
    pub role: R,
    failure: OnceLock<Exception>,
    last_warning: Mutex<Option<Instant>>,
}

impl<R> Monitor<R> {
    pub fn new(role: R) -> Self {
        Self { role, failure: OnceLock::new(), last_warning: Mutex::new(None) }
    }

    /// Records an error that trying again would not mend. The first one is the cause.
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

impl<R: Send + Sync> ClientContext for Monitor<R> {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        // Few brokers listen on the IPv6 address of localhost, and its other address is tried next.
        let is_detour = message.contains("ipv6#[::1]") && message.contains("localhost:");
        match level {
            RDKafkaLogLevel::Debug => log("DEBUG", format!("{facility} {message}")),
            // In TLS 1.3 a broker refuses a client's certificate only after the handshake.
            _ if message.contains("SSL alert number") && message.contains("APIVERSION_QUERY") => {
                self.fail(exception_of_code(Code::SSL, Some(message)));
            }
            _ if facility == "FAIL" && !is_detour => self.warn(message),
            RDKafkaLogLevel::Info | RDKafkaLogLevel::Notice => {}
            // A new broker has no producer ids for a moment, which Java's producer passes over too.
            _ if ["FAIL", "CONFWARN", "GETPID"].contains(&facility) => {}
            _ => self.warn(message),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        match error.rdkafka_error_code() {
            // Lost connections are in the log already, and are made again.
            None | Some(Code::AllBrokersDown | Code::BrokerTransportFailure | Code::Resolve) => {}
            Some(Code::SSL) if reason.contains("unexpected eof") => {}
            // Only a member of the group is stopped by this, which the consumer decides.
            Some(Code::GroupAuthorizationFailed) => {}
            Some(
                code @ (Code::Authentication
                | Code::AutoOffsetReset
                | Code::BadCompression
                | Code::BadMessage
                | Code::ClusterAuthorizationFailed
                | Code::Fatal
                | Code::FencedInstanceId
                | Code::GroupMaxSizeReached
                | Code::InconsistentGroupProtocol
                | Code::InvalidGroupId
                | Code::InvalidMessage
                | Code::InvalidSessionTimeout
                | Code::NotImplemented
                | Code::SSL
                | Code::TopicAuthorizationFailed),
            ) => self.fail(exception_of_code(code, Some(reason))),
            Some(_) => self.warn(reason),
        }
    }
}

/// What Java's client would throw.
pub fn exception(error: &KafkaError) -> Exception {
    match (error, error.rdkafka_error_code()) {
        // The error's own text has the value too, which may be a password.
        (KafkaError::ClientConfig(_, reason, ..) | KafkaError::ClientCreation(reason), _) => {
            ClientError::Config(reason.trim().to_owned()).into()
        }
        (_, Some(code)) => exception_of_code(code, None),
        (_, None) => kafka_exception(error),
    }
}

pub fn exception_of_code(code: Code, reason: Option<&str>) -> Exception {
    let text = reason.map_or_else(|| code.to_string(), str::to_owned);
    match code {
        Code::Authentication if text.contains("Unsupported SASL mechanism") => {
            ClientError::SaslMechanism(text).into()
        }
        Code::Authentication => ClientError::Sasl(text).into(),
        Code::SSL => ClientError::Tls(text.replace("ssl.ca.", "ssl.truststore.")).into(),
        // librdkafka takes the start of an HTTP response for a size, and advises to raise a limit.
        Code::BadMessage if text.contains("APIVERSION_QUERY") => {
            let address = text.split('/').next().unwrap_or_default();
            kafka_exception(format!("{address}: {}", not_kafka()))
        }
        Code::MessageTimedOut | Code::OperationTimedOut => timeout_exception(&text),
        Code::AutoOffsetReset => {
            let is_out_of_range = text.contains("out of range");
            let class = if is_out_of_range { "OffsetOutOfRange" } else { "NoOffsetForPartition" };
            Exception::new(&format!("org.apache.kafka.clients.consumer.{class}Exception"), text)
        }
        _ => match ErrorCode::try_from(code as i16) {
            Ok(code) => Exception::of(code, reason),
            Err(_) => kafka_exception(text),
        },
    }
}

pub fn timeout_exception(message: &str) -> Exception {
    Exception::of(ErrorCode::RequestTimedOut, Some(message))
}
