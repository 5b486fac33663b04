//! A home that may lack the latest writes refuses the commands on its keys. Otherwise it would give
//! a lock or an id a second time.

use ferrokit_module::Outcome;
use ferrokit_protocol::Command;
use ferrokit_redis::Refusal;
use ferrokit_server_core::commands::context::{Context, Origin};
use ferrokit_server_core::commands::entry::{CommandEntry, Treatment};
use ferrokit_server_core::network::hops::Hops;

use super::federating::requests;
use super::{Rules, SessionRules, keys};

const COPYING: Refusal =
    Refusal::text("TRYAGAIN the home of this key is still copying the data of the other regions");
const OUTSIDER: Refusal = Refusal::text(
    "TRYAGAIN the home of this key is linked with no other region, and may lack data: see REGION ADD",
);

/// What this server knows of its data, as the home of some prefixes.
pub trait Home: Send + Sync {
    /// Whether it is being brought up to date.
    fn is_catching_up(&self) -> bool;

    /// Whether the other regions have removed it, or it has never joined them, as on an empty store.
    fn is_outsider(&self) -> bool;
}

pub(super) fn uses_own_key(rules: &Rules, entry: &CommandEntry, args: Command<'_>) -> bool {
    !rules.homes.is_empty() && keys(entry, args).any(|key| rules.is_home_of(key))
}

/// EXEC is refused as a whole. A script may use keys that it has not declared.
pub(super) fn check(cx: &mut Context<'_>, own: &SessionRules) -> Outcome {
    let Context { services, entry, args, .. } = *cx;
    if matches!(cx.origin, Origin::Exec) {
        return Ok(());
    }
    let queue = cx.session.queue().filter(|_| entry.treatment.contains(Treatment::RUNS_QUEUE));
    let Some(queue) = queue else {
        return if uses_own_key(&own.rules, entry, args) { check_data(cx, own) } else { Ok(()) };
    };
    if !requests(services, queue).any(|it| uses_own_key(&own.rules, it.entry, it.args)) {
        return Ok(());
    }
    check_data(cx, own).inspect_err(|_| cx.session.end_transaction(services))
}

/// A copy for tests and a single region serve their own clients.
fn check_data(cx: &Context<'_>, own: &SessionRules) -> Outcome {
    let Some(home) = own.prefixes.home() else { return Ok(()) };
    let is_forwarded = || Hops::of_client(&cx.session.client.identity().name) != Hops::default();
    if let Some(Err(detached)) = cx.services.replica_set.as_ref().map(|it| it.check_attached()) {
        return if is_forwarded() { Err(detached) } else { Ok(()) };
    }
    if home.is_catching_up() {
        return Err(COPYING);
    }
    if home.is_outsider() && is_forwarded() { Err(OUTSIDER) } else { Ok(()) }
}
