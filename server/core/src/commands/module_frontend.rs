//! What the handler of a module's command can ask of the server.

use ferrokit_module::{Access, Frontend, Outcome};
use ferrokit_protocol::{Command, slot_of};
use ferrokit_redis::Refusal;

use super::entry::CommandEntry;
use super::services::Services;
use super::session::{Modes, Session};
use super::{permission, reconfigure};
use crate::access::selector::KeyUse;
use crate::configuration::settings::change::{Change, Subsystem};
use crate::configuration::settings::{Refused, row};

pub(super) struct ModuleFrontend<'c> {
    pub services: &'c Services,
    pub session: &'c Session,
    pub entry: &'c CommandEntry,
    pub args: Command<'c>,
}

impl Frontend for ModuleFrontend<'_> {
    fn may_use(&self, key: &[u8], access: Access) -> bool {
        permission::may_also(self.session, self.entry, self.args, |selector| {
            selector.allows_key(key, KeyUse::of(access))
        })
    }

    fn may_use_prefix(&self, prefix: &[u8], access: Access) -> bool {
        permission::may_also(self.session, self.entry, self.args, |selector| {
            selector.allows_prefix(prefix, KeyUse::of(access))
        })
    }

    fn hides_any(&self) -> bool {
        self.session.routing.foreign_slots().is_some_and(|it| !it.is_empty())
    }

    fn hides(&self, key: &[u8]) -> bool {
        self.session.routing.foreign_slots().is_some_and(|it| it.contains(slot_of(key)))
    }

    fn redacts(&self, key: &[u8]) -> bool {
        self.session.redacts_key(key)
    }

    fn separates(&self, one: &[u8], other: &[u8]) -> bool {
        self.services.router.is_some() && slot_of(one) != slot_of(other)
    }

    fn is_replaying(&self) -> bool {
        self.session.modes.contains(Modes::APPLIES)
    }

    fn parameter(&self, name: &str) -> Option<String> {
        self.services.settings.of_modules(name)
    }

    fn set_parameter(&self, name: &str, value: &[u8]) -> Outcome {
        let row =
            row(name.as_bytes()).filter(|it| it.change == Change::Applied(Subsystem::Modules));
        let row = row.ok_or(Refusal::text("ERR no module has such a parameter"))?;
        reconfigure::change(self.services, &[(row, value)]).map_err(|Refused { name, problem }| {
            Refusal::Text(format!("ERR {name}: {problem}").into())
        })
    }
}
