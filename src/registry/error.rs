//! The errors of the REST API. Clients go by the codes, and their tests by the start of the messages.

use std::fmt::Display;

use crate::RegistryResponse;
use ottla_base::common::truncate_chars;

const MESSAGE_CHARS_MAX: usize = 32_000;

/// The first three digits of a code are the HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    BadRequest = 400,
    Unauthorized = 401,
    Forbidden = 40301,
    UnknownRoute = 404,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotFound = 40408,
    ModeNotFound = 40409,
    MethodNotAllowed = 405,
    /// Confluent has had 40901 since 8.2, but clients still compare with this.
    IncompatibleSchema = 409,
    UnsupportedMediaType = 415,
    Unprocessable = 422,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    ReferenceExists = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    ContextNotEmpty = 42211,
    Store = 50001,
    /// As after `Forwarding`, the request may have taken effect.
    Timeout = 50002,
    Forwarding = 50003,
    /// The request has had no effect, and may succeed in a moment.
    NoLeader = 50004,
    Busy = 503,
}

impl Code {
    pub fn with(self, message: impl Display) -> ApiError {
        ApiError { code: self, message: message.to_string() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub code: Code,
    pub message: String,
}

impl ApiError {
    pub(crate) fn no_subject(subject: &str) -> Self {
        Code::SubjectNotFound.with(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_schema() -> Self {
        Code::SchemaNotFound.with("Schema not found")
    }

    pub(crate) fn invalid_schema(reason: impl Display) -> Self {
        Code::InvalidSchema.with(format!("Invalid schema: {reason}"))
    }
}

impl From<ottla_schema::SchemaError> for ApiError {
    fn from(error: ottla_schema::SchemaError) -> Self {
        Self::invalid_schema(error)
    }
}

impl From<ApiError> for RegistryResponse {
    fn from(error: ApiError) -> Self {
        let (code, message) =
            (error.code as i32, truncate_chars(&error.message, MESSAGE_CHARS_MAX));
        let body = serde_json::json!({ "error_code": code, "message": message });
        Self { code, body: body.to_string().into() }
    }
}
