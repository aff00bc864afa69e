//! What the failure of a cloud's store means: whether to wait, or what the operator must change.

use std::error::Error;

use rustls::CertificateError;

use super::StoreError;
use super::StoreError::{Refused, Unavailable};
use super::answer::{Answer, log_line};
use super::transport::{Cause, Failure};

const PROXY_ADVICE: &str = "check the login in ottla.remote.proxy, and the proxy's rules";

/// What sets one cloud's messages apart from another's.
pub(super) struct Service {
    pub name: &'static str,
    /// What the names of its settings begin with.
    pub settings: &'static str,
    /// The way out of a refusal, if one is known.
    pub advice: fn(&Answer) -> Option<&'static str>,
}

pub(super) struct BucketAddress {
    pub service: &'static Service,
    /// It does not end with `/`.
    pub endpoint: String,
    pub bucket: String,
}

impl BucketAddress {
    fn url(&self) -> String {
        format!("{}/{}", self.endpoint, self.bucket)
    }

    pub fn wrong_server(&self, symptom: &str) -> StoreError {
        let (url, Service { name, settings, .. }) = (self.url(), self.service);
        Refused(format!(
            "{url} {symptom}; this is no {name} server; \
             check the scheme and port of {settings}.endpoint"
        ))
    }

    pub fn explain(&self, error: &object_store::Error) -> StoreError {
        let (url, settings) = (self.url(), self.service.settings);
        let Some(failure) = find_failure(error) else {
            let words = log_line(&error.to_string());
            return Refused(format!(
                "{url}: {words}; check {settings}.endpoint and the credentials"
            ));
        };
        if !failure.url.starts_with(&format!("{}/", self.endpoint)) {
            return Unavailable(format!("{settings}.credentials=platform gets no key: {failure}"));
        }
        let tls_error = match &failure.cause {
            Cause::Answer(answer) => return self.explain_answer(answer),
            Cause::Tunnel(answer) if !answer.is_transient() => {
                return Refused(format!("cannot reach {url}: {}; {PROXY_ADVICE}", failure.cause));
            }
            Cause::Http(error) if error.is_parse() => return self.wrong_server("speaks no HTTP"),
            Cause::Io(error) => error.get_ref().and_then(|it| it.downcast_ref::<rustls::Error>()),
            Cause::Http(_) | Cause::Proxy(_) | Cause::Tunnel(_) | Cause::Timeout => None,
        };
        match tls_error {
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) => {
                Refused(format!("{url}: {reason}; check {settings}.ca.location and the host name"))
            }
            Some(rustls::Error::InvalidMessage(_)) => Refused(format!(
                "{url} does not speak TLS; to do without, begin {settings}.endpoint with http://"
            )),
            _ => Unavailable(format!("cannot reach {url}: {}", failure.cause)),
        }
    }

    pub fn explain_answer(&self, answer: &Answer) -> StoreError {
        let symptom = format!("answers {answer}");
        let mut text = format!("{} {symptom}", self.url());
        let advice = match answer.status {
            _ if answer.is_transient() => return Unavailable(text),
            407 => Some(PROXY_ADVICE),
            501 => Some("the store must support conditional writes (If-Match and If-None-Match)"),
            _ if answer.code.is_empty() => return self.wrong_server(&symptom),
            _ => (self.service.advice)(answer),
        };
        if let Some(advice) = advice {
            text = format!("{text}; {advice}");
        }
        // A store that finds the bucket's name twice takes a listing for the get of an object.
        if answer.is_missing_key() || self.endpoint.ends_with(&format!("/{}", self.bucket)) {
            let settings = self.service.settings;
            text = format!("{text}; give {settings}.endpoint without the bucket's name");
        }
        Refused(text)
    }

    /// Passes if the key was gone already.
    pub fn check_deletion(&self, error: &object_store::Error) -> Result<(), StoreError> {
        if find_answer(error).is_some_and(Answer::is_missing_key) {
            return Ok(());
        }
        // The library tells the error of one key in a batch only as text, with S3's code or
        // Azure's status.
        let words = error.to_string();
        let text = format!("{}: {}", self.url(), log_line(&words));
        match words.rsplit_once("(code: ").map(|(_, code)| code) {
            Some("NoSuchKey)" | "404)") => Ok(()),
            Some("AccessDenied)" | "403)") => Err(Refused(text)),
            Some(_) => Err(Unavailable(text)),
            None => Err(self.explain(error)),
        }
    }
}

fn find_failure<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Failure> {
    error.downcast_ref().or_else(|| find_failure(error.source()?))
}

pub(super) fn find_answer(error: &object_store::Error) -> Option<&Answer> {
    match &find_failure(error)?.cause {
        Cause::Answer(answer) => Some(answer),
        _ => None,
    }
}
