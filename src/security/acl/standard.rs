//! The decisions of Kafka's `StandardAuthorizer`, and the log of its denials.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use tracing::Level;

use super::binding::PatternType;
use super::host::host_text;
use super::index::AclMatch;
use super::set::AclSet;
use crate::{AclOperation, Authorizer, ClientIdentity, Principal, Resource};
use ottla_base::common::{lock, truncate_chars};
use ottla_base::env::Clock;
use ottla_protocol::api::ApiKey;

/// The logger of denials, under the name that operators know from Kafka.
const LOGGER: &str = "kafka.authorizer.logger";
const LOG_WINDOW: Duration = Duration::from_secs(10);
const LOG_WINDOW_LINES_MAX: u32 = 100;
/// A name in the log is cut to this many characters. No topic's is longer.
const LOGGED_NAME_CHARS_MAX: usize = 255;

/// Decides by super users, then DENY, then ALLOW, then `allow.everyone.if.no.acl.found`.
pub struct StandardAuthorizer {
    super_users: Vec<Principal>,
    allows_if_no_acl: bool,
    acls: ArcSwap<AclSet>,
    /// See [`Self::announce_acls`].
    announced_acls: ArcSwapOption<AclSet>,
    has_caught_up: AtomicBool,
    revision: AtomicU64,
    clock: Clock,
    log_window: Mutex<LogWindow>,
}

/// Why a request is denied.
enum Denial<'a> {
    /// The pattern of a DENY that applies.
    Acl(PatternType, &'a str),
    Default,
}

impl StandardAuthorizer {
    /// Creates an authorizer without ACLs. Each of `super_users` is `Type:name`.
    pub fn new<'a>(
        super_users: impl IntoIterator<Item = &'a str>,
        allows_if_no_acl: bool,
        clock: Clock,
    ) -> Self {
        Self {
            super_users: super_users.into_iter().filter_map(Principal::parse).collect(),
            allows_if_no_acl,
            acls: ArcSwap::default(),
            announced_acls: ArcSwapOption::empty(),
            has_caught_up: AtomicBool::new(false),
            revision: AtomicU64::new(0),
            clock,
            log_window: Mutex::default(),
        }
    }

    /// Decides by `acls` from now on.
    pub fn set_acls(&self, acls: &AclSet) {
        if !self.acls.load().is_same(acls) {
            self.acls.store(Arc::new(acls.clone()));
            self.revision.fetch_add(1, Ordering::Release);
        }
    }

    /// Denies at once what `acls` deny. What only they allow waits for [`Self::set_acls`], because
    /// a right may be meant for a topic whose namesake this broker has yet to delete.
    pub fn announce_acls(&self, acls: &AclSet) {
        if self.announced_acls.load().as_ref().is_none_or(|announced| !announced.is_same(acls)) {
            self.announced_acls.store(Some(Arc::new(acls.clone())));
            self.revision.fetch_add(1, Ordering::Release);
        }
    }

    /// Notes that the ACLs are no older than this run of the node.
    pub fn complete_initial_load(&self) {
        self.has_caught_up.store(true, Ordering::Release);
    }

    fn decide<'a>(
        &self,
        client: &ClientIdentity,
        operation: AclOperation,
        resource: Resource<'a>,
    ) -> Result<(), Denial<'a>> {
        if self.super_users.contains(&client.principal) {
            return Ok(());
        }
        self.check_each(|acls| match acls.index.find(client, operation, resource) {
            AclMatch::Denied(pattern_type, name) => Err(Denial::Acl(pattern_type, name)),
            AclMatch::Allowed => Ok(()),
            AclMatch::Nothing if self.allows_if_no_acl && !acls.index.covers(resource) => Ok(()),
            AclMatch::Nothing => Err(Denial::Default),
        })
    }

    /// Applies `check` to the ACLs, and to the announced ones while those differ.
    fn check_each<E>(&self, check: impl Fn(&AclSet) -> Result<(), E>) -> Result<(), E> {
        let acls = self.acls.load();
        check(&acls)?;
        match &*self.announced_acls.load() {
            Some(announced) if !announced.is_same(&acls) => check(announced),
            _ => Ok(()),
        }
    }
}

impl Authorizer for StandardAuthorizer {
    fn revision(&self) -> Option<u64> {
        Some(self.revision.load(Ordering::Acquire))
    }

    fn allows(
        &self,
        client: &ClientIdentity,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        self.decide(client, operation, resource).is_ok()
    }

    fn authorize(
        &self,
        client: &ClientIdentity,
        operation: AclOperation,
        resource: Resource<'_>,
        api: ApiKey,
    ) -> bool {
        let Err(denial) = self.decide(client, operation, resource) else { return true };
        if !tracing::enabled!(target: LOGGER, Level::INFO) {
            return false;
        }
        let Some(suppressed) = lock(&self.log_window).admit(self.clock.now().0) else {
            return false;
        };
        let rule = match denial {
            Denial::Acl(pattern_type, name) => format!("DENY:{pattern_type}:{}", shorten(name)),
            Denial::Default => "DefaultDeny".to_owned(),
        };
        // Strings are logged in quotes and escaped, so a name cannot forge a field or a line.
        tracing::info!(
            target: LOGGER,
            principal = shorten(&client.principal.to_string()),
            %operation,
            host = %host_text(client.host),
            resource_type = %resource.resource_type(),
            resource = shorten(resource.name()),
            request = %api,
            rule,
            suppressed = (suppressed > 0).then_some(suppressed),
            "access denied"
        );
        false
    }

    fn allows_writing_any_topic(&self, client: &ClientIdentity) -> bool {
        // Kafka tries this very name for the sake of super users and of the default decision.
        let check = |acls: &AclSet| acls.index.allows_writing_any_topic(client).then_some(());
        self.allows(client, AclOperation::Write, Resource::Topic("hardcode"))
            || self.check_each(|acls| check(acls).ok_or(())).is_ok()
    }

    fn may_allow_anything(&self, client: &ClientIdentity) -> bool {
        self.allows_if_no_acl
            || self.super_users.contains(&client.principal)
            || self.acls.load().index.has_allow_for(client)
    }

    fn is_ready_for(&self, principal: &Principal) -> bool {
        self.has_caught_up.load(Ordering::Acquire) || self.super_users.contains(principal)
    }
}

fn shorten(name: &str) -> &str {
    truncate_chars(name, LOGGED_NAME_CHARS_MAX)
}

/// Limits the lines of the log, which any client can cause. Unlike `telemetry::RateLimit`, it lets
/// a burst through, because each denial tells an operator of another missing ACL.
#[derive(Default)]
struct LogWindow {
    end: Duration,
    lines: u32,
    suppressed: u64,
}

impl LogWindow {
    /// If a line may be logged `now`, returns the number of those suppressed before it.
    fn admit(&mut self, now: Duration) -> Option<u64> {
        if now >= self.end {
            (self.end, self.lines) = (now + LOG_WINDOW, 0);
        }
        if self.lines == LOG_WINDOW_LINES_MAX {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}
