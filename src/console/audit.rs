//! The log line of a change: who has asked for what, and what came of it.

use crate::{PageError, Params, Reply};
use ottla_base::common::truncate_chars;
use ottla_security::ClientIdentity;

/// Operators know it as `ottla.http.console`.
const LOGGER: &str = "ottla_node::http::console";
/// Enough for any topic's name.
const TEXT_CHARS_MAX: usize = 300;

/// What a change applies to, as in `topic=orders partition=3`.
pub struct Target(String);

impl Target {
    /// Empty values are left out. Unusual ones are quoted, so that none can pose as another field.
    pub(crate) fn of(fields: &[(&str, &str)]) -> Self {
        let words = fields.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| {
            let value = truncate_chars(value, TEXT_CHARS_MAX);
            let is_plain = value.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
            if is_plain { format!("{name}={value}") } else { format!("{name}={value:?}") }
        });
        Self(Vec::from_iter(words).join(" "))
    }

    pub fn of_form(params: &Params, names: &[&str]) -> Self {
        Self::of(&Vec::from_iter(names.iter().map(|name| (*name, params.get(name)))))
    }
}

pub struct AuditEntry<'a> {
    pub client: &'a ClientIdentity,
    /// The path of the route, or the name of the query.
    pub action: &'a str,
    pub target: Target,
}

impl AuditEntry<'_> {
    /// Call this in the task that makes the change, which goes on if the user's tab is closed.
    pub fn log_reply(&self, reply: &Result<Reply, PageError>) {
        let notice = reply.as_ref().map(|reply| match reply {
            Reply::Redirect { notice, .. } => notice.as_str(),
            _ => "",
        });
        self.log("in the console", notice);
    }

    pub(crate) fn log_answer(&self, error: Option<&PageError>) {
        self.log("for another node's console", error.map_or(Ok(""), Err));
    }

    fn log(&self, place: &str, result: Result<&str, &PageError>) {
        let (outcome, notice) = match result {
            Ok(notice) => ("was made", notice),
            Err(error) if error.status >= 500 => ("was not confirmed", error.message.as_str()),
            Err(error) => ("has failed", error.message.as_str()),
        };
        let notice = truncate_chars(notice, TEXT_CHARS_MAX);
        tracing::info!(
            target: LOGGER,
            user = &*self.client.principal.name,
            peer = %self.client.host,
            action = self.action,
            on = self.target.0,
            notice = (!notice.is_empty()).then_some(notice),
            "a change {outcome} {place}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_only_the_named_fields_and_none_can_pose_as_another() {
        let params = Params::parse("", "topic=orders&id=a+topic%3Db%0A", b"value=secret");
        let target = Target::of_form(&params, &["topic", "partition", "id"]);
        assert_eq!(target.0, r#"topic=orders id="a topic=b\n""#);
    }
}
