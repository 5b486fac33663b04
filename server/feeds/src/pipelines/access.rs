//! Whether a user may have a pipeline: it does only what the user could do with commands.

use ferrokit_protocol::shown;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::access::permissions::Permissions;
use ferrokit_server_core::access::selector::{KeyUse, Selector, Topic};
use ferrokit_server_core::commands::services::Services;

use crate::pipelines::definition::Definition;
use crate::pipelines::transform;

/// The permissions of one user, for one pipeline.
pub(crate) struct PipelineAccess<'a> {
    pub(crate) services: &'a Services,
    pub(crate) permissions: &'a Permissions,
    pub(crate) definition: &'a Definition,
}

impl PipelineAccess<'_> {
    /// Whether the user may see the definition and the errors, which can quote entries.
    pub(crate) fn check_reading(&self) -> Result<()> {
        self.check("xread", Some((&self.definition.source, KeyUse::READ)))
    }

    /// Whether the user may run the pipeline, and so may change it.
    pub(crate) fn check_running(&self) -> Result<()> {
        let definition = self.definition;
        self.check("xreadgroup", Some((&definition.source, KeyUse::READ)))?;
        // A group can keep a stream from being trimmed, so reading is not enough.
        self.check("xgroup|create", Some((&definition.source, KeyUse::WRITE)))?;
        for target in definition.targets() {
            self.check("xadd", Some((&target.key, KeyUse::WRITE)))?;
        }
        if let Some(code) = &definition.function {
            self.check(transform::command_for(code), None)?;
        }
        let Some(sink) = definition.sink() else { return Ok(()) };
        let channel = format!("sink:{sink}");
        if !self.permissions.allows_topic(Topic::Channel(channel.as_bytes())) {
            return Err(lack(&format!("the channel '{channel}'")));
        }
        Ok(())
    }

    /// Whole values show more than the changes in the feed do.
    pub(crate) fn check_captured(&self, prefixes: &[Vec<u8>]) -> Result<()> {
        let database = i64::from(self.definition.database.0);
        let allows = |selector: &Selector| {
            let has_keys = match prefixes {
                [] => selector.allows_every_key(KeyUse::READ),
                _ => prefixes.iter().all(|it| selector.allows_prefix(it, KeyUse::READ)),
            };
            has_keys && selector.databases().is_none_or(|allowed| allowed.contains(&database))
        };
        if self.permissions.selectors().iter().any(allows) {
            return Ok(());
        }
        Err(lack("to read all keys of the feed, for WHOLE"))
    }

    fn check(&self, command: &str, key: Option<(&[u8], KeyUse)>) -> Result<()> {
        let entry = self.services.registry.by_full_name(command.as_bytes());
        let database = i64::from(self.definition.database.0);
        let allows = |selector: &Selector| {
            entry.is_some_and(|entry| selector.allows_command(entry.number, None))
                && key.is_none_or(|(key, needed)| selector.allows_key(key, needed))
                && selector.databases().is_none_or(|allowed| allowed.contains(&database))
        };
        if self.permissions.selectors().iter().any(allows) {
            return Ok(());
        }
        let key = key.map(|(key, _)| format!(" on the key '{}'", shown(key))).unwrap_or_default();
        Err(lack(&format!("the command '{command}'{key} in database {database}")))
    }
}

fn lack(what: &str) -> Refusal {
    Refusal::Text(format!("NOPERM the user of a pipeline needs {what}").into())
}
