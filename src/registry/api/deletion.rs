//! The routes that delete. A soft deletion hides versions, and a permanent one must follow it.

use std::collections::BTreeSet;

use super::{Answer, Plan, answer};
use crate::record::{Key, Value, VersionKey};
use crate::state::{Deleted, Version};
use crate::subject::{context_name, context_named};
use crate::{ApiError, Code};
use ottla_base::common::IntoBTree;

const NOT_DELETED: &str = "was not deleted first before being permanently deleted";
const DELETED: &str = "was soft deleted. Set permanent=true to delete permanently";

impl Plan<'_> {
    /// Checks that no other version needs one of `versions`. A deleted one is still served by its id.
    fn check_unreferenced(
        &self,
        versions: &[&Version],
        is_permanent: bool,
    ) -> Result<(), ApiError> {
        let keys = versions.iter().map(|it| &it.key).into_btree_set();
        for key @ VersionKey { subject, version } in keys.iter().copied() {
            let mut others = self.state.referrers(key).filter(|it| !keys.contains(&it.key));
            if let Some(Version { key: other, .. }) =
                others.find(|it| is_permanent || !it.is_deleted)
            {
                return Err(Code::ReferenceExists.with(format!(
                    "One or more references exist to version {version} of '{subject}', such as version {} of '{}'.",
                    other.version, other.subject
                )));
            }
        }
        Ok(())
    }

    pub(super) fn erase_versions(&mut self, versions: &[&Version]) -> Result<(), ApiError> {
        self.check_unreferenced(versions, true)?;
        // After compaction nothing else would tell that their ids have been used.
        for context in BTreeSet::from_iter(versions.iter().map(|it| it.context())) {
            self.write(
                Key::HighestId(context.into()),
                Value::Number(self.state.highest_id(context)),
            );
        }
        versions.iter().rev().for_each(|version| self.erase(&Key::Schema(version.key.clone())));
        Ok(())
    }

    fn erase_settings(&mut self, subject: &str) {
        self.erase_setting(&Key::Mode(subject.into()));
        self.erase_setting(&Key::Config(subject.into()));
    }

    pub(super) fn erase_setting(&mut self, key: &Key) {
        if self.state.has_setting(key) {
            self.erase(key);
        }
    }
}

pub(super) fn delete_subject(plan: &mut Plan<'_>) -> Answer {
    let (subject, is_permanent) = (plan.subject(), plan.request.flag("permanent"));
    let highest = plan
        .state
        .latest(&subject, Deleted::Include)
        .ok_or_else(|| ApiError::no_subject(&subject))?;
    plan.check_not_read_only(&subject)?;
    let versions =
        Vec::from_iter(plan.state.versions_of(&subject, Deleted::include_if(is_permanent)));
    match (is_permanent, versions.iter().all(|it| it.is_deleted)) {
        (true, true) => {
            plan.erase_versions(&versions)?;
            plan.erase_settings(&subject);
        }
        (false, false) => {
            plan.check_unreferenced(&versions, false)?;
            // This covers the deleted versions too, because compaction drops the earlier record.
            plan.write(Key::DeleteSubject(subject.into()), Value::Number(highest.key.version));
        }
        (true, false) => {
            return Err(
                Code::SubjectNotSoftDeleted.with(format!("Subject '{subject}' {NOT_DELETED}"))
            );
        }
        (false, true) => {
            return Err(Code::SubjectSoftDeleted.with(format!("Subject '{subject}' {DELETED}")));
        }
    }
    answer(&Vec::from_iter(versions.iter().map(|it| it.key.version)))
}

pub(super) fn delete_version(plan: &mut Plan<'_>) -> Answer {
    let subject = plan.subject();
    let version @ Version { key, .. } = plan.version_of(&subject, Deleted::Include)?;
    plan.check_not_read_only(&subject)?;
    let explain = |state| format!("Subject '{subject}' Version {} {state}", key.version);
    match (plan.request.flag("permanent"), version.is_deleted) {
        (true, true) => {
            plan.erase_versions(&[version])?;
            if plan.state.versions_of(&subject, Deleted::Include).nth(1).is_none() {
                plan.erase_settings(&subject);
            }
        }
        (false, false) => {
            plan.check_unreferenced(&[version], false)?;
            plan.write(Key::Schema(key.clone()), version.to_value(true));
        }
        (true, false) => return Err(Code::VersionNotSoftDeleted.with(explain(NOT_DELETED))),
        (false, true) => return Err(Code::VersionSoftDeleted.with(explain(DELETED))),
    }
    answer(&key.version)
}

pub(super) fn delete_context(plan: &mut Plan<'_>) -> Answer {
    let context = context_named(&plan.request.item);
    if plan.state.versions_in(&context).next().is_some() {
        let name = context_name(&context);
        return Err(
            Code::ContextNotEmpty.with(format!("The specified context '{name}' is not empty."))
        );
    }
    plan.erase_setting(&Key::Context(context.into()));
    Ok(bytes::Bytes::new())
}
