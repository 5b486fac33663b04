//! Keeps the longest lifetime and the largest value of a policy.
//!
//! A write of such a key runs in a transaction. Before the commit, [`Limited`] looks at what the
//! handler has left in each key. So no handler knows of policies, and a key gets its value and its
//! expiry in one batch.

use ferrokit_engine::KeyspaceId;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::refusal::unless_damaged;
use ferrokit_redis::{KeySet, Result, Scope};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::entry::{CommandEntry, Handler, Treatment};
use ferrokit_server_core::commands::invocation::call;

use super::limited::{Key, Limited};
use super::{Rules, keys, pattern_starts};

/// Which keys a command can write beside those that it names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Further {
    None,
    /// The destinations of a time series. A new one begins with the name of its source.
    Linked,
    Any,
}

impl Further {
    fn of(entry: &CommandEntry) -> Self {
        // The commands of indexes only delete keys.
        let is_search = entry.categories.contains(Categories::SEARCH);
        if entry.module.is_none() || !entry.may_use_any_key() || is_search {
            Self::None
        } else if entry.categories.contains(Categories::TIMESERIES) {
            Self::Linked
        } else {
            Self::Any
        }
    }
}

/// Whether a request may write a key with limits.
pub(super) fn may_apply(rules: &Rules, entry: &CommandEntry, args: Command<'_>) -> bool {
    rules.strictest.has_limits()
        && entry.flags.contains(Flags::WRITE)
        && !entry.treatment.intersects(Treatment::CONNECTS | Treatment::NAMES_FEED)
        && (Further::of(entry) != Further::None
            || keys(entry, args).any(|key| rules.policy_of(key).has_limits()))
}

/// Runs a handler, and commits its writes if they keep the limits.
pub(super) async fn run(cx: &mut Context<'_>, rules: &Rules, handler: &Handler) -> Outcome {
    if Further::of(cx.entry) == Further::Linked {
        let linked = linked_keys(cx).await?;
        let is_limited = keys(cx.entry, cx.args).any(|key| rules.has_limits_from(key))
            || linked.iter().any(|key| rules.policy_of(key).has_limits());
        if !is_limited {
            return call(cx, handler).await;
        }
    }
    let changes = cx.db.tally().changes;
    let mut scope = begin(cx).await?;
    let mut inner = Context {
        db: cx.db.within(&mut scope),
        session: &mut *cx.session,
        reply: &mut *cx.reply,
        scratch: &mut *cx.scratch,
        held: cx.held.as_deref_mut(),
        services: cx.services,
        args: cx.args,
        entry: cx.entry,
        origin: cx.origin,
    };
    let outcome = match run_inside(&mut inner, rules, handler).await {
        Ok(()) => cx.db.commit(scope).await,
        Err(refusal) => {
            cx.db.tally().changes = changes;
            Err(refusal)
        }
    };
    // The error is the reply, so the command must not wait for another.
    outcome.inspect_err(|_| cx.session.blocked = None)
}

/// Locks what EXEC would lock for the request, or less.
async fn begin<'c>(cx: &mut Context<'c>) -> Result<Scope<'c>> {
    if Further::of(cx.entry) == Further::None && pattern_starts(cx.entry, cx.args).is_empty() {
        let named = KeySet::of(named_keys(cx));
        // The receipts of pipelines are logged even if other writes are not.
        let scope = match cx.entry.group {
            "pipeline" => cx.db.begin_logged(named).await,
            _ => cx.db.begin(named).await,
        };
        if !cx.entry.treatment.contains(Treatment::RENAMES) || linked_keys(cx).await?.is_empty() {
            return Ok(scope);
        }
    }
    Ok(cx.db.begin(KeySet::all()).await)
}

async fn run_inside(cx: &mut Context<'_>, rules: &Rules, handler: &Handler) -> Outcome {
    let mut limited = Limited::new(rules);
    limited.only_tidies = only_tidies(cx.entry, cx.args);
    for (database, key) in named_keys(cx) {
        limited.add(&mut cx.db.at(database), key).await?;
    }
    for (database, key) in further_keys(cx).await? {
        limited.add(&mut cx.db.at(database), &key).await?;
    }
    let outcome = call(cx, handler).await;
    // Within EXEC or a script, even the writes of a command that has failed are committed.
    let enforce = async {
        for key in further_keys(cx).await? {
            limited.before.entry(key).or_default();
        }
        limited.enforce(&mut cx.db).await
    };
    let enforced = enforce.await;
    // A transaction cannot take back one of its commands.
    enforced.inspect_err(|refusal| cx.db.spoil_transaction(refusal)).and(outcome)
}

/// Whether a command adds no data, although its bookkeeping may grow. A full stream could
/// otherwise not be read by its groups.
fn only_tidies(entry: &CommandEntry, args: Command<'_>) -> bool {
    !entry.flags.contains(Flags::DENYOOM)
        && entry.module.is_none()
        && (entry.categories.contains(Categories::STREAM) || keys(entry, args).count() == 1)
}

/// The keys of the request, in the session's database and in the one that it names.
fn named_keys<'c>(cx: &Context<'c>) -> Vec<(KeyspaceId, &'c [u8])> {
    let Context { entry, args, .. } = *cx;
    let index = match entry.name {
        "move" => Some(2),
        "copy" => (4..args.len()).rfind(|index| args.is(index - 1, "db")),
        _ => None,
    };
    let other = index.and_then(|index| cx.db.store().database(args.integer(index).ok()?).ok());
    let databases = std::iter::once(cx.db.keyspace()).chain(other);
    databases.flat_map(|database| keys(entry, args).map(move |key| (database, key))).collect()
}

async fn linked_keys(cx: &mut Context<'_>) -> Result<Vec<Vec<u8>>> {
    let mut linked = Vec::new();
    for key in keys(cx.entry, cx.args) {
        linked.extend(unless_damaged(Box::pin(cx.db.linked_keys(key)).await)?.unwrap_or_default());
    }
    Ok(linked)
}

async fn further_keys(cx: &mut Context<'_>) -> Result<Vec<Key>> {
    let mut further = Vec::new();
    match Further::of(cx.entry) {
        Further::None => {}
        Further::Linked => {
            let database = cx.db.keyspace();
            further.extend(linked_keys(cx).await?.into_iter().map(|key| (database, key.into())));
        }
        Further::Any => {
            let store = cx.db.store();
            for database in (0..).map_while(|number| store.database(number).ok()) {
                let written = cx.db.at(database).uncommitted_keys();
                further.extend(written.into_iter().map(|key| (database, key)));
            }
        }
    }
    Ok(further)
}
