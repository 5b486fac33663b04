//! The one place that decides whether a server may give up its data: only for a complete successor.
//!
//! [`judge`] decides whether a source is a successor. A full sync can begin only with the
//! [`Approval`] that it returns, and keeps the old data until the new ones are complete.

#[cfg(test)]
mod tests;

use std::fmt::{self, Display};

use super::credentials::Credentials;
use super::lineage::{Cause, Epoch, Lineage};
use super::records::{Dataset, Id, Progress, RedisPosition};

/// The proof that the data may be replaced.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Approval(());

/// What has made the server follow this source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mandate {
    /// Its configuration, or an earlier command.
    Standing,
    /// A command that has named this very run of the source.
    Command,
    /// Such a command from Sentinel, which takes whatever answers at an address for the primary.
    Sentinel,
    /// The leader of its cluster, which has compared all copies of the shard.
    Cluster,
    /// It is a primary that has started behind this replica.
    CatchUp,
}

/// The data that would be given up.
#[derive(Debug, Default)]
pub(crate) struct Incumbent {
    pub(crate) credentials: Credentials,
    /// `None` if the server has led since it last followed.
    pub progress: Option<Progress>,
    /// How far it has followed Redis. Unlike `progress`, this outlives a crash.
    pub redis: Option<RedisPosition>,
    /// Whether the data have come from the source's address.
    pub(crate) is_from_same_address: bool,
    pub(crate) has_replicas: bool,
    pub(crate) has_tenants: bool,
    pub(crate) own_epoch: Option<Id>,
}

/// The server whose data would replace them.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Source<'a> {
    Ferrokit(&'a Credentials),
    /// A release that names only its dataset.
    EarlierRelease(Dataset),
    Redis(RedisSource),
}

/// What Redis or Valkey has told of itself.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RedisSource {
    pub run: Id,
    pub stream: Id,
    /// Where it has left its former stream, by a restart or a promotion.
    pub left_at: Option<RedisPosition>,
    /// How far it has come in `stream`, if it is a replica.
    pub(crate) replica_offset: Option<u64>,
    /// `None` until its file has come, if it refuses INFO.
    pub keys: Option<u64>,
}

impl Source<'_> {
    /// An id that changes when the source restarts with other data.
    pub(crate) fn run(&self) -> Id {
        match self {
            Self::Ferrokit(it) => it.lineage.head().or(it.dataset).unwrap_or_default(),
            Self::EarlierRelease(dataset) => dataset.id,
            Self::Redis(it) => it.run,
        }
    }
}

/// Why a source is no successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Objection {
    Unrelated,
    Outdated,
    PromotedEmpty,
    LaggingReplica,
    OwnReplica,
    LacksTenants,
}

impl Display for Objection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let choice =
            "REPLICAOF NO ONE promotes it, and REPLICAOF with the same address replaces them";
        let (finding, remedy) = match self {
            Self::Unrelated => ("has lost its data, or is another one", choice),
            Self::Outdated => ("lacks writes that this server has", choice),
            Self::PromotedEmpty => (
                "was promoted without any data",
                "REPLICAOF NO ONE promotes it; to drop them, send FLUSHALL and REPLICAOF after that",
            ),
            Self::LaggingReplica => {
                ("is a replica that is further behind", "It waits for that one")
            }
            Self::LacksTenants => (
                "runs Redis or Valkey, which have no tenants",
                "REPLICAOF NO ONE promotes it; to follow, drop its tenants after that",
            ),
            Self::OwnReplica => {
                ("is a replica of this server", "Send REPLICAOF NO ONE to one of them")
            }
        };
        write!(out, "the primary {finding}; this server keeps its data. {remedy}")
    }
}

/// Decides whether the source's data may replace the incumbent's.
pub(crate) fn judge(
    own: &Incumbent,
    source: Source<'_>,
    mandate: Mandate,
) -> Result<Approval, Objection> {
    let objection = match (source, mandate) {
        (Source::Redis(_), _) if own.has_tenants => Some(Objection::LacksTenants),
        (_, Mandate::Cluster) => None,
        (Source::Ferrokit(replica), Mandate::CatchUp) => {
            (!may_catch_up(&own.credentials, replica)).then_some(Objection::Outdated)
        }
        (_, Mandate::CatchUp) => Some(Objection::Unrelated),
        (Source::Ferrokit(source), _) if is_own_replica(own, source) => Some(Objection::OwnReplica),
        _ if own.credentials.keys == 0 => None,
        (Source::Redis(source), _) if is_lagging_redis(own, source) => {
            Some(Objection::LaggingReplica)
        }
        (Source::Ferrokit(source), Mandate::Command) => incompleteness(&own.credentials, source),
        (_, Mandate::Command) | (Source::EarlierRelease(_), Mandate::Sentinel) => None,
        (Source::Ferrokit(source), Mandate::Sentinel) => {
            let loss = against_ferrokit(own, source);
            let accident = loss.filter(|_| !have_parted_by_promotion(&own.credentials, source));
            incompleteness(&own.credentials, source).or(accident)
        }
        (Source::Redis(source), Mandate::Sentinel) => {
            // A follower may be ahead of the Redis that was promoted.
            let has_led = own.progress.is_none();
            against_redis(own, source).filter(|it| has_led || *it != Objection::Outdated)
        }
        (Source::Ferrokit(source), Mandate::Standing) => {
            incompleteness(&own.credentials, source).or_else(|| against_ferrokit(own, source))
        }
        (Source::EarlierRelease(dataset), Mandate::Standing) => {
            against_stranger(own, None).filter(|_| own.credentials.dataset != Some(dataset.id))
        }
        (Source::Redis(source), Mandate::Standing) => against_redis(own, source),
    };
    objection.map_or(Ok(Approval(())), Err)
}

/// Whether a primary that has just started may take the data of a replica that is ahead of it.
/// If most keys are gone there, the primary may be a backup that is meant to bring them back.
pub(crate) fn may_catch_up(primary: &Credentials, replica: &Credentials) -> bool {
    // Damage may have cost the primary its lineage. Any replica would seem to be ahead then.
    let has_lineage = primary.lineage.head().is_some();
    has_lineage && replica.includes(primary) && !is_far_smaller(replica.keys, primary)
}

fn is_far_smaller(keys: u64, than: &Credentials) -> bool {
    keys < than.keys.div_ceil(2)
}

fn is_own_replica(own: &Incumbent, source: &Credentials) -> bool {
    // A clone of the source's primary may have the same stream.
    let is_direct =
        own.has_replicas && source.position.is_some_and(|it| it.is_in_log_of(own.credentials.own));
    let is_in_own_epoch = own.own_epoch.is_some() && source.lineage.head() == own.own_epoch;
    !source.is_primary && (is_direct || is_in_own_epoch)
}

/// What not even a command overrides, because programs send such commands by themselves.
fn incompleteness(own: &Credentials, source: &Credentials) -> Option<Objection> {
    let epochs = source.lineage.since_fork_from(&own.lineage);
    if has_cause(epochs, Cause::EmptyPromotion) && is_far_smaller(source.keys, own) {
        return Some(Objection::PromotedEmpty);
    }
    let is_same_epoch = own.lineage.head().is_some() && own.lineage.head() == source.lineage.head();
    let is_lagging = !source.is_primary && is_same_epoch && !source.includes(own);
    is_lagging.then_some(Objection::LaggingReplica)
}

fn against_ferrokit(own: &Incumbent, source: &Credentials) -> Option<Objection> {
    if source.is_repaired {
        return Some(Objection::Outdated);
    }
    let lineage = &own.credentials.lineage;
    if source.renounced.has_passed(lineage) && !source.lineage.has_passed(lineage) {
        // The source has had these very data, and has judged their successor.
        return None;
    }
    if source.dataset != own.credentials.dataset {
        return against_stranger(own, Some(source.keys));
    }
    let is_successor =
        source.includes(&own.credentials) || has_superseded(&source.lineage, lineage);
    (!is_successor).then_some(Objection::Outdated)
}

/// Whether an operator has chosen the source's branch of a history over the own one.
fn has_superseded(source: &Lineage, own: &Lineage) -> bool {
    let own_choice = own.since_fork_from(source).iter().rfind(|it| it.cause != Cause::Start);
    let is_later_replacement = |epoch: &Epoch| {
        epoch.cause == Cause::Replacement
            && own_choice.is_none_or(|own| own.began_at_ms < epoch.began_at_ms)
    };
    source.cause_of_fork_from(own) == Some(Cause::Promotion) && own_choice.is_none()
        || source.since_fork_from(own).iter().any(is_later_replacement)
}

/// Sentinel may then choose either copy. Otherwise the source has gone back in time.
fn have_parted_by_promotion(own: &Credentials, source: &Credentials) -> bool {
    let left_at = source.lineage.head().and_then(|head| own.lineage.end_of(head));
    let has_led_on = own.lineage.has_taken_over_from(&source.lineage)
        && left_at.is_some_and(|tick| tick <= source.lineage.tick);
    let is_promoted = source.lineage.cause_of_fork_from(&own.lineage) == Some(Cause::Promotion);
    own.dataset == source.dataset && !source.is_repaired && (has_led_on || is_promoted)
}

fn has_cause(epochs: &[Epoch], cause: Cause) -> bool {
    epochs.iter().any(|epoch| epoch.cause == cause)
}

/// A new address in the configuration may name other data on purpose. But addresses also change by
/// themselves, so those data must not look like a loss.
fn against_stranger(own: &Incumbent, keys: Option<u64>) -> Option<Objection> {
    let is_loss = |keys| match own.credentials.dataset {
        Some(_) => is_far_smaller(keys, &own.credentials),
        None => keys == 0,
    };
    (own.is_from_same_address || keys.is_some_and(is_loss)).then_some(Objection::Unrelated)
}

fn is_lagging_redis(own: &Incumbent, source: RedisSource) -> bool {
    let (Some(known), Some(offset)) = (own.redis, source.replica_offset) else { return false };
    known.stream == source.stream && offset < known.offset
}

fn against_redis(own: &Incumbent, source: RedisSource) -> Option<Objection> {
    let is_former_primary = own.redis.is_some_and(|known| {
        known.stream == source.stream || source.left_at.is_some_and(|it| it.stream == known.stream)
    });
    match (own.progress, own.redis, source.left_at) {
        (None, ..) if own.is_from_same_address || is_former_primary => Some(Objection::Outdated),
        (None | Some(Progress::Ferrokit { .. }), ..) => against_stranger(own, source.keys),
        (_, Some(known), _) if known.stream == source.stream => None,
        (_, Some(known), Some(left_at)) if known.stream == left_at.stream => {
            (left_at.offset < known.offset).then_some(Objection::Outdated)
        }
        // Redis forgets its stream when it restarts from append-only files. Only its size tells.
        _ => source
            .keys
            .is_some_and(|keys| is_far_smaller(keys, &own.credentials))
            .then_some(Objection::Unrelated),
    }
}
