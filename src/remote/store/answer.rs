//! What a server says when it fails a request. The three services use the same XML for that.

use std::fmt;

use hyper::StatusCode;

use ottla_base::common::hide_secrets;

/// A refusal of AWS names the caller, the action, the resource and the policy, each at length.
const WORDS_CHARS_MAX: usize = 2_000;
/// Google and Azure have a general sentence in `Message`, and the reason in another element.
const WORDS_ELEMENTS: [&str; 3] = ["Message", "Details", "AuthenticationErrorDetail"];
/// `&amp;` comes last, so that its result is not replaced again.
const ENTITIES: [(&str, &str); 8] = [
    ("&lt;", "<"),
    ("&gt;", ">"),
    ("&quot;", "\""),
    ("&#34;", "\""),
    ("&apos;", "'"),
    ("&#39;", "'"),
    ("&#x27;", "'"),
    ("&amp;", "&"),
];

#[derive(Debug)]
pub(super) struct Answer {
    pub status: u16,
    /// The name of the error. It is empty if the server is no store.
    pub code: String,
    /// The server's own explanation, fit for a log line.
    pub words: String,
}

impl Answer {
    pub fn parse(status: StatusCode, body: &str) -> Self {
        let has_markup = body.contains("</");
        let words = match has_markup {
            true => WORDS_ELEMENTS.map(|name| element(body, name)).join(" "),
            false => body.to_owned(),
        };
        let code = log_line(&element(body, "Code"));
        Self { status: status.as_u16(), code, words: log_line(&words) }
    }

    /// A bare 404 may come from a proxy, and says nothing about the key.
    pub fn is_missing_key(&self) -> bool {
        matches!(self.code.as_str(), "NoSuchKey" | "BlobNotFound")
    }

    /// Whether the condition of a put did not hold. A swap of an object that is gone counts too.
    pub fn is_conflict(&self) -> bool {
        match (self.status, self.code.as_str()) {
            // Somebody has locked the blob, which no new tag helps against.
            (_, "LeaseIdMissing") => false,
            (304 | 412, _) | (_, "BlobAlreadyExists") => true,
            _ => self.is_missing_key(),
        }
    }

    /// Whether the same request may succeed later, without the operator.
    pub fn is_transient(&self) -> bool {
        match (self.status, self.code.as_str()) {
            (501, _) | (_, "BlobArchived" | "BlobImmutableDueToPolicy") => false,
            // After 409 it is open whether the other writer has won.
            (408 | 409 | 429 | 499.., _) => true,
            (_, code) => matches!(code, "RequestTimeout" | "SlowDown" | "IncompleteBody"),
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.status)?;
        if !self.code.is_empty() {
            write!(f, " {}", self.code)?;
        }
        if !self.words.is_empty() {
            write!(f, " \"{}\"", self.words)?;
        }
        Ok(())
    }
}

/// The text of an XML element. It is empty if there is none.
fn element(xml: &str, name: &str) -> String {
    let (_, rest) = xml.split_once(&format!("<{name}>")).unwrap_or_default();
    let text = rest.split('<').next().unwrap_or_default();
    ENTITIES.iter().fold(text.to_owned(), |text, (entity, sign)| text.replace(entity, sign))
}

/// Makes one bounded line of a server's text, which may quote a request with its token.
pub(super) fn log_line(text: &str) -> String {
    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    hide_secrets(&words.join(" ")).chars().take(WORDS_CHARS_MAX).collect()
}
