//! [`AuditLog`]: logins, refusals and administration, as one JSON object on each line.
//!
//! The worker writes a line before it answers the request, with one system call. A line is not
//! synced. If the file refuses it, the server goes on, and counts the line as lost.

use std::fmt::{Display, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferrokit_engine::{Clock, Error, Result};
use ferrokit_service::log::LogFile;
use serde_json::{Value, json};

use super::denials::Denial;
use super::user::User;
use crate::configuration::settings::Settings;

/// A line shows the beginning of a longer argument, and so many arguments.
const ARGUMENT_BYTES_MAX: usize = 1024;
const ARGUMENTS_MAX: usize = 64;

/// The client that has caused an event.
pub struct Actor<'a> {
    pub address: &'a dyn Display,
    /// `None` for a connection that was never served.
    pub id: Option<u64>,
    /// `None` before a login.
    pub user: Option<&'a [u8]>,
    /// `None` for the default tenant.
    pub tenant: Option<&'a str>,
}

/// What has happened: the fields of its line.
pub struct Event(Value);

impl Event {
    pub(crate) fn login() -> Self {
        Self(json!({ "event": "login" }))
    }

    pub(crate) fn denial(denial: &Denial) -> Self {
        Self(json!({
            "event": "refusal",
            "reason": denial.reason.name(),
            "object": text(&denial.object),
            "context": denial.setting.name(),
            "name": text(&denial.user),
        }))
    }

    /// Adds how often the client has tried.
    pub(crate) fn with_attempts(mut self, attempts: u32) -> Self {
        self.0["attempts"] = attempts.into();
        self
    }

    /// A refusal that concerns no user.
    pub fn refusal(reason: &'static str, object: &str) -> Self {
        Self(json!({ "event": "refusal", "reason": reason, "object": object }))
    }

    /// A command that has run. Its error is left out, since that may repeat a password.
    pub fn command<'a>(
        arguments: impl ExactSizeIterator<Item = &'a [u8]>,
        has_succeeded: bool,
    ) -> Self {
        let omitted = arguments.len().saturating_sub(ARGUMENTS_MAX);
        let mut shown: Vec<String> = arguments.take(ARGUMENTS_MAX).map(text).collect();
        shown.extend((omitted > 0).then(|| format!("... ({omitted} more arguments)")));
        Self(json!({ "event": "command", "arguments": shown, "ok": has_succeeded }))
    }

    pub(crate) fn user_set(user: &User) -> Self {
        let rules = user.permissions().words_without_secrets();
        let rules: Vec<String> = rules.iter().map(|rule| text(rule)).collect();
        Self(json!({ "event": "user-set", "name": text(&user.name), "rules": rules }))
    }

    pub(crate) fn user_removed(user: &User) -> Self {
        Self(json!({ "event": "user-removed", "name": text(&user.name) }))
    }
}

/// A client's bytes as text. Those that are not UTF-8 become `\xNN`.
fn text(bytes: &[u8]) -> String {
    let (shown, omitted) = bytes.split_at(bytes.len().min(ARGUMENT_BYTES_MAX));
    let mut text = String::new();
    // Writing to a string cannot fail.
    for chunk in shown.utf8_chunks() {
        let _ = write!(text, "{}{}", chunk.valid(), chunk.invalid().escape_ascii());
    }
    if !omitted.is_empty() {
        let _ = write!(text, "... ({} more bytes)", omitted.len());
    }
    text
}

pub struct AuditLog {
    file: Option<LogFile>,
    clock: Arc<dyn Clock>,
    is_failing: AtomicBool,
    lost_lines: AtomicU64,
}

impl AuditLog {
    /// # Errors
    /// `InvalidArgument` if `audit-logfile` cannot be opened.
    pub fn open(settings: &Settings, clock: Arc<dyn Clock>) -> Result<Self> {
        let path = settings.audit_logfile.to_text();
        let file = (!path.is_empty()).then(|| LogFile::open_private(&path)).transpose();
        let file = file.map_err(|error| {
            Error::invalid("--audit-logfile", format!("\"{path}\": {error}; choose another file"))
        })?;
        Ok(Self { file, clock, is_failing: AtomicBool::new(false), lost_lines: AtomicU64::new(0) })
    }

    pub(crate) fn is_on(&self) -> bool {
        self.file.is_some()
    }

    pub fn write(&self, actor: &Actor<'_>, event: impl FnOnce() -> Event) {
        let Some(file) = &self.file else { return };
        let Event(mut fields) = event();
        fields["unix_ms"] = self.clock.now().0.into();
        fields["client"] = actor.address.to_string().into();
        fields["client_id"] = actor.id.into();
        fields["user"] = actor.user.map(text).into();
        if let Some(tenant) = actor.tenant {
            fields["tenant"] = tenant.into();
        }
        // A failed write may have left a part of a line.
        let start = if self.is_failing.load(Ordering::Relaxed) { "\n" } else { "" };
        let written = file.append(format!("{start}{fields}\n").as_bytes());
        let was_failing = self.is_failing.swap(written.is_err(), Ordering::Relaxed);
        if let Err(error) = written {
            self.lost_lines.fetch_add(1, Ordering::Relaxed);
            if !was_failing {
                tracing::error!(%error, "the audit log is not written");
            }
        }
    }

    pub(crate) fn lost_lines(&self) -> u64 {
        self.lost_lines.load(Ordering::Relaxed)
    }

    /// Opens the file again after it was moved away. If that fails, the log stays where it is.
    pub fn reopen(&self) {
        if let Some(Err(error)) = self.file.as_ref().map(LogFile::reopen) {
            tracing::error!(%error, "the audit log is not opened again");
        }
    }
}
