//! The routes of configs and modes. Without a subject, they mean the request's context.

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{Answer, Plan, answer};
use crate::config::{Config, ConfigMembers, LEVEL_MEMBER, Level, Mode};
use crate::record::{Key, Value};
use crate::state::with_level;
use crate::subject::{GLOBAL_CONTEXT, check_scope, is_in_scope};
use crate::{ApiError, Code};

const SETTINGS_BYTES_MAX: usize = 64 << 10;
const MEMBERS: [&str; 10] = [
    "alias",
    "compatibility",
    "compatibilityGroup",
    "compatibilityPolicy",
    "defaultMetadata",
    "normalize",
    "overrideMetadata",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
];

/// These have a config and a mode without anybody setting one.
fn has_defaults(scope: &str) -> bool {
    scope.is_empty() || scope == GLOBAL_CONTEXT
}

impl Plan<'_> {
    fn own_config(&self, scope: &str) -> Option<ConfigMembers> {
        let default = || has_defaults(scope).then(ConfigMembers::new);
        self.state.own_config(scope).cloned().or_else(default).map(with_level)
    }

    fn own_mode(&self, scope: &str) -> Option<Mode> {
        self.state.own_mode(scope).or(has_defaults(scope).then(Mode::default))
    }

    fn sent_members(&self) -> Result<ConfigMembers, ApiError> {
        if self.request.body.len() > SETTINGS_BYTES_MAX {
            return Err(Code::Unprocessable
                .with(format!("A config or a mode has at most {SETTINGS_BYTES_MAX} bytes")));
        }
        self.request.json()
    }
}

fn not_configured(scope: &str, noun: &str) -> String {
    format!("Subject '{scope}' does not have subject-level {noun} configured")
}

fn in_upper_case(value: &Json) -> Json {
    value.as_str().unwrap_or_default().trim().to_uppercase().into()
}

pub(super) fn config(plan: &mut Plan<'_>) -> Answer {
    let scope = plan.scope();
    let config = plan.request.flag("defaultToGlobal").then(|| plan.state.config(&scope));
    let config = config.or_else(|| plan.own_config(&scope));
    answer(
        &config
            .ok_or_else(|| Code::ConfigNotFound.with(not_configured(&scope, "compatibility")))?,
    )
}

/// A sent member as it is stored.
fn stored_member(name: &str, value: &Json) -> Result<(String, Json), ApiError> {
    let word = in_upper_case(value);
    let reason = match name {
        "compatibility" if Level::deserialize(&word).is_ok() => {
            return Ok((LEVEL_MEMBER.to_owned(), word));
        }
        "compatibility" => {
            "Invalid compatibility level. Valid values are none, backward, forward, full, \
             backward_transitive, forward_transitive, and full_transitive"
        }
        "compatibilityPolicy" if word == "STRICT" || word == "LENIENT" => {
            return Ok((name.to_owned(), word));
        }
        "compatibilityPolicy" => {
            "Invalid compatibility policy. Valid values are strict and lenient"
        }
        "validateFields" if *value != false && word != "FALSE" => {
            "validateFields is not supported by this registry"
        }
        "alias" if !value.is_string() => "Invalid config: an alias is the name of a subject",
        // Confluent's examples put quotes around booleans.
        "normalize" | "validateFields" | "validateNewSchemas"
            if word == "TRUE" || word == "FALSE" =>
        {
            return Ok((name.to_owned(), (word == "TRUE").into()));
        }
        _ => return Ok((name.to_owned(), value.clone())),
    };
    Err(Code::InvalidLevel.with(reason))
}

pub(super) fn set_config(plan: &mut Plan<'_>) -> Answer {
    let (scope, mut sent) = (plan.scope(), plan.sent_members()?);
    check_scope(&scope)?;
    sent.retain(|name, _| MEMBERS.contains(&name.as_str()));
    let mut members = plan.state.own_config(&scope).cloned().unwrap_or_default();
    for (name, value) in &sent {
        match value {
            Json::Null => {
                drop(members.remove(if name == "compatibility" { LEVEL_MEMBER } else { name }))
            }
            _ => members.extend([stored_member(name, value)?]),
        }
    }
    Config::deserialize(&members)
        .map_err(|it| Code::BadRequest.with(format!("Invalid config: {it}")))?;
    plan.check_not_read_only(&scope)?;
    if plan.state.own_config(&scope) != Some(&members) {
        plan.check_room()?;
        plan.write(Key::Config(scope.into()), Value::Config(members.clone().into()));
    }
    let level = members.remove(LEVEL_MEMBER);
    members.extend(level.map(|level| ("compatibility".to_owned(), level)));
    answer(&members)
}

pub(super) fn delete_config(plan: &mut Plan<'_>) -> Answer {
    let scope = plan.scope();
    let config = plan.own_config(&scope).ok_or_else(|| ApiError::no_subject(&scope))?;
    plan.check_not_read_only(&scope)?;
    plan.erase_setting(&Key::Config(scope.into()));
    answer(&config)
}

pub(super) fn mode(plan: &mut Plan<'_>) -> Answer {
    let scope = plan.scope();
    let mode = plan.request.flag("defaultToGlobal").then(|| plan.state.mode(&scope));
    let mode = mode.or_else(|| plan.own_mode(&scope));
    let mode = mode.ok_or_else(|| Code::ModeNotFound.with(not_configured(&scope, "mode")))?;
    answer(&json!({ "mode": mode }))
}

pub(super) fn set_mode(plan: &mut Plan<'_>) -> Answer {
    let (scope, state) = (plan.scope(), plan.state);
    check_scope(&scope)?;
    let word = plan.sent_members()?.get("mode").map(in_upper_case).unwrap_or_default();
    let mode = Mode::deserialize(&word).map_err(|_| {
        Code::InvalidMode.with(
            "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.",
        )
    })?;
    if mode == Mode::Import && state.mode(&scope) != Mode::Import && !plan.request.flag("force") {
        let versions = Vec::from_iter(state.versions_in(&scope));
        if versions.iter().any(|version| !version.is_deleted) {
            return Err(Code::NotPermitted
                .with("Cannot import since found existing subjects; force=true keeps them"));
        }
        plan.erase_versions(&versions)?;
        plan.write(Key::ClearSubject(scope.as_str().into()), Value::Empty);
    }
    if state.own_mode(&scope).is_none() {
        plan.check_room()?;
    }
    plan.write(Key::Mode(scope.into()), Value::Mode(mode));
    answer(&json!({ "mode": mode }))
}

pub(super) fn delete_mode(plan: &mut Plan<'_>) -> Answer {
    let (scope, is_recursive) = (plan.scope(), plan.request.flag("recursive"));
    let mode = plan.own_mode(&scope).or(is_recursive.then(Mode::default));
    let mode = mode.ok_or_else(|| ApiError::no_subject(&scope))?;
    if is_recursive {
        let is_below =
            |key: &&Key| matches!(key, Key::Mode(subject) if is_in_scope(subject, &scope));
        plan.state.setting_keys().filter(is_below).for_each(|key| plan.erase(key));
    } else {
        plan.erase_setting(&Key::Mode(scope.into()));
    }
    answer(&json!({ "mode": mode }))
}
