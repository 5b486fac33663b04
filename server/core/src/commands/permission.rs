//! Whether the permissions of a user allow a request, and how a denial is told and recorded.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrokit_engine::Durability;
use ferrokit_module::{Access, Categories, Flags, KeyPlace, Keys};
use ferrokit_protocol::{Command, shown};
use ferrokit_redis::Refusal;

use super::context::{Origin, Request};
use super::entry::{CommandEntry, Treatment};
use super::services::Services;
use super::session::Session;
use crate::access::denials::{Denial, Reason, Setting};
use crate::access::permissions::Permissions;
use crate::access::selector::{KeyUse, Selector, Topic};
use crate::access::user::User;
use crate::access::users::{Change, DEFAULT_USER};
use crate::clients::client::Client;
use crate::clients::line::LastCommand;

/// What a selector lacks. Of several, the greatest is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lack {
    reason: Reason,
    /// The argument that is the key, the channel or the database; 0 if none is.
    index: usize,
}

/// Whether a tenant's record has a user, or is about to, and no file needs to.
pub(super) fn is_stored(server: &Services, user: &User) -> bool {
    let permissions = user.permissions();
    let tenant = permissions.tenant().and_then(|it| server.tenants.get(it.as_bytes()).ok());
    let Some(tenant) = tenant.filter(|_| !user.is_declared() && *user.name != *DEFAULT_USER) else {
        return false;
    };
    let store = server.store();
    store.engine().capabilities().strongest_durability > Durability::Memory
        && (!store.is_replica() || tenant.definition().users.contains_key(&*user.name))
}

/// The clients whose user or subscription a change takes away.
pub fn ousted_by(server: &Services, change: &Change) -> Vec<Arc<Client>> {
    let user = change.user();
    let mut suspects = match change {
        Change::Changed(_) => Vec::new(),
        Change::LostTopics(_) => {
            let permissions = user.permissions();
            let tenant = permissions.tenant().and_then(|it| server.tenants.get(it.as_bytes()).ok());
            let awake = tenant.and_then(|tenant| server.awake_tenants.of(&tenant));
            let pubsub = &awake.as_deref().unwrap_or(server).clients.pubsub;
            pubsub.subscribers_where(|topic| !permissions.allows_topic(topic))
        }
        Change::Moved(_) | Change::Removed(_) => server.clients.table.all(),
    };
    suspects.retain(|client| client.belongs_to(user));
    suspects
}

/// Whether one of the selectors allows the request.
#[inline]
pub(super) fn check(
    permissions: &Permissions,
    session: &Session,
    entry: &CommandEntry,
    args: Command<'_>,
) -> Result<(), Lack> {
    let mut greatest = Lack { reason: Reason::Command, index: 0 };
    for selector in permissions.selectors() {
        match lack_of(selector, session, entry, args) {
            Some(lack) => greatest = greatest.max(lack),
            None => return Ok(()),
        }
    }
    Err(greatest)
}

/// Whether the session may run the request, and read any key with it.
pub fn may_read_any_key(session: &Session, entry: &CommandEntry, args: Command<'_>) -> bool {
    may_also(session, entry, args, |selector| selector.allows_every_key(KeyUse::READ))
}

/// Whether one of the selectors that allow the request allows something more.
pub fn may_also(
    session: &Session,
    entry: &CommandEntry,
    args: Command<'_>,
    more: impl Fn(&Selector) -> bool,
) -> bool {
    let allows =
        |selector: &Selector| more(selector) && lack_of(selector, session, entry, args).is_none();
    session.login.restrictions().is_none_or(|it| it.selectors().iter().any(allows))
}

#[inline]
fn lack_of(
    selector: &Selector,
    session: &Session,
    entry: &CommandEntry,
    args: Command<'_>,
) -> Option<Lack> {
    // Nothing tells which keys such a command of a module uses.
    let hides_keys = entry.module.is_some()
        && entry.flags.contains(Flags::UNDECLARED_KEYS)
        && !entry.flags.contains(Flags::CHECKS_ACCESS);
    let is_allowed = selector.allows_command(entry.number, args.get(1))
        && (!hides_keys || selector.allows_every_key(KeyUse::all()));
    if !is_allowed && !entry.flags.contains(Flags::NO_AUTH) {
        return Some(Lack { reason: Reason::Command, index: 0 });
    }
    if let Some(index) =
        selector.databases().and_then(|it| denied_database(it, session, entry, args))
    {
        return Some(Lack { reason: Reason::Database, index });
    }
    if let Some(index) = denied_key(selector, entry, args) {
        return Some(Lack { reason: Reason::Key, index });
    }
    denied_topic(selector, entry, args).map(|index| Lack { reason: Reason::Channel, index })
}

/// The argument that names a denied database; 0 for one that the request uses without naming it.
#[cold]
fn denied_database(
    allowed: &BTreeSet<i64>,
    session: &Session,
    entry: &CommandEntry,
    args: Command<'_>,
) -> Option<usize> {
    let is_denied = |index: &usize| {
        *index < args.len() && args.integer(*index).is_ok_and(|it| !allowed.contains(&it))
    };
    let named = match entry.name {
        "flushall" | "cluster|migrateslots" | "cluster|cancelslotmigrations" => return Some(0),
        "select" | "swapdb" => return (1..args.len()).find(is_denied),
        "move" => Some(2).filter(is_denied),
        "copy" => (4..args.len()).filter(|index| args.is(index - 1, "db")).find(is_denied),
        _ => None,
    };
    // An index shows the keys of database 0, whichever is selected.
    if entry.categories.contains(Categories::SEARCH) && !allowed.contains(&0) {
        return Some(0);
    }
    let uses_selected = entry.categories.intersects(Categories::READ | Categories::WRITE)
        || entry.keys.iter().any(|keys| keys.are_keys())
        || entry.may_use_any_key();
    // EXEC checks each command again, in the database that it really runs in.
    let queued = session.queue().and_then(|queue| queue.database);
    let selected = queued.unwrap_or(session.keyspace.0.into());
    named.or((uses_selected && !allowed.contains(&selected)).then_some(0))
}

#[inline]
fn denied_key(selector: &Selector, entry: &CommandEntry, args: Command<'_>) -> Option<usize> {
    let is_denied = |index: usize, access: Access| {
        args.get(index).is_some_and(|key| !selector.allows_key(key, KeyUse::of(access)))
    };
    let declared = entry.keys.iter().filter(|keys| keys.are_keys());
    let denied = declared.clone().find_map(|keys| first_where(keys, args, is_denied));
    let Some(find_keys) = entry.find_keys else { return denied };
    // The declaration of a varying access is its greatest. So if that is allowed, the search for
    // the true access and its allocation can be saved.
    if denied.is_none() && !entry.flags.contains(Flags::MOVABLEKEYS) {
        return None;
    }
    let found = find_keys(args).into_iter().find(|(index, access)| is_denied(*index, *access));
    found.map(|(index, _)| index)
}

/// The first key of a group for which `holds`.
#[inline]
fn first_where(
    keys: &Keys,
    args: Command<'_>,
    holds: impl Fn(usize, Access) -> bool,
) -> Option<usize> {
    match keys.place {
        // The keyword may come again, and the handler may take any of its keys.
        KeyPlace::Behind { keyword, from } => (from + 1..args.len())
            .find(|index| args.is(index - 1, keyword) && holds(*index, keys.access)),
        _ => keys.positions(args).find(|index| holds(*index, keys.access)),
    }
}

#[inline]
fn denied_topic(selector: &Selector, entry: &CommandEntry, args: Command<'_>) -> Option<usize> {
    let has = |treatment| entry.treatment.contains(treatment);
    let end = match () {
        () if has(Treatment::PUBLISHES) => 2,
        () if has(Treatment::SUBSCRIBES) => args.len(),
        () => return None,
    };
    let topic = if has(Treatment::TAKES_PATTERNS) { Topic::Pattern } else { Topic::Channel };
    (1..end).find(|index| !selector.allows_topic(topic(args.at(*index))))
}

impl Lack {
    fn object<'a>(self, entry: &'a CommandEntry, args: Command<'a>) -> &'a [u8] {
        if self.index == 0 { entry.name.as_bytes() } else { args.at(self.index) }
    }

    /// The answer of ACL DRYRUN. Unlike an error, it names the key or the channel.
    pub(super) fn explained(self, user: &[u8], entry: &CommandEntry, args: Command<'_>) -> String {
        let verb = if self.reason == Reason::Command { "run" } else { "access" };
        let user = shown(user);
        let object = shown(self.object(entry, args));
        if self.reason == Reason::Database {
            return format!("User {user} has no permissions to access database {object}");
        }
        format!("User {user} has no permissions to {verb} the '{object}' {}", self.reason.name())
    }

    /// The error for the client, and the denial to record.
    #[cold]
    pub(super) fn denied(self, session: &Session, request: Request<'_>) -> (Refusal, Denial) {
        let Request { entry, args, origin } = request;
        let user = &session.login.user().name;
        let (why, why_in_exec) = match self.reason {
            Reason::Command => (
                self.explained(user, entry, args),
                "no permission to execute the command or subcommand",
            ),
            Reason::Key => (
                "No permissions to access a key".to_owned(),
                "no permission to touch the specified keys",
            ),
            Reason::Database => (
                "No permissions to access database".to_owned(),
                "no permission to access the database",
            ),
            Reason::Channel | Reason::Password => (
                "No permissions to access a channel".to_owned(),
                "no permission to access one of the channels used as arguments",
            ),
        };
        let text = match origin {
            Origin::Client | Origin::Run(_) | Origin::Retry => format!("NOPERM {why}"),
            Origin::Script(_) => format!("ERR ACL failure in script: {why}"),
            Origin::Exec => format!(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and \
                 the EXEC call. This command is no longer allowed for the following reason: \
                 {why_in_exec}"
            ),
        };
        let denial =
            Denial::new(self.reason, setting(session, origin), self.object(entry, args), user);
        (Refusal::Text(text.into()), denial)
    }
}

pub(super) fn setting(session: &Session, origin: Origin) -> Setting {
    match origin {
        Origin::Script(_) => Setting::Script,
        Origin::Exec => Setting::Transaction,
        _ if session.queue().is_some() => Setting::Transaction,
        _ => Setting::Client,
    }
}

/// Adds a denial to the statistics, ACL LOG and the audit log.
#[cold]
pub fn record(services: &Services, session: &Session, denial: Denial) {
    services.statistics.workers[session.worker].denials[denial.reason as usize].add(1);
    session.audit_denial(services, &denial);
    let client = &session.client;
    let name = client.last_command().map_or("NULL", |it| services.registry.by_number(it).name);
    let mut line = String::new();
    client.describe(services.instance.uptime(), LastCommand { name, argument_bytes: 0 }, &mut line);
    let len_max = usize::try_from(services.settings.acllog_max_len.get()).unwrap_or(usize::MAX);
    services.access.denials.add(denial, line, services.host.env.clock.now().0, len_max);
}
