//! The deprecated paths `redis` and `engine`, which re-export two whole crates.
//!
//! rustc ignores `#[deprecated]` on a `pub use`, and looks only at the last segment of a path. So a
//! name gives a warning only if it is an item that is defined here:
//!
//! - A struct at the top of its crate gets a type alias, and a module gets a module.
//! - An alias cannot stand for a trait, nor for an enum whose variants are imported. So the other
//!   types get a *marker*: a hidden function of the same name. `use` imports both, and warns.
//!
//! The lists are closed. A name that they lack still resolves, through the glob.

#![allow(deprecated, missing_docs, non_snake_case, reason = "these items only carry a warning")]

/// Re-exports a crate. The brackets of a module name the aliases that it shares with the top, so
/// that glob imports of both do not clash. Its braces name its markers.
macro_rules! reexport {
    (
        $source:ident
        aliases { $($alias:ident $(<$lifetime:lifetime>)?)* }
        markers { $($marker:ident)* }
        $(mod $module:ident $([$($shared:ident)*])? { $($inner_marker:ident)* })*
    ) => {
        pub use $source::*;
        $(pub type $alias $(<$lifetime>)? = $source::$alias $(<$lifetime>)?;)*
        $(#[doc(hidden)] pub fn $marker() {})*
        $(pub mod $module {
            #[allow(unused_imports, unreachable_pub, reason = "the aliases may cover all of it")]
            pub use $source::$module::*;
            $(pub use super::{$($shared),*};)?
            $(#[doc(hidden)] pub fn $inner_marker() {})*
        })*
    };
}

/// All of `ferrokit-redis`.
#[deprecated(
    note = "use `ferrokit_module::{store, builtin, follow, geo, pace, text}`, or depend on \
                     ferrokit-redis"
)]
pub mod redis {
    reexport! {
        ferrokit_redis
        aliases {
            ClientId CombinedWrite Event KeptRead KeySet RestoreOptions Scope<'a> SetOptions Store
            Tally Transaction<'a> Waiter WatchList WriteStamp
        }
        markers {
            Awaited Condition Db EncodingLimit End Ending EventClass EvictionPolicy Expiry
            FrequencyOptions Interest ManyVisitor Observer Refusal RefusalKind Result Rewrite Type
            Value VisitBytes
        }
        mod access { FrequencyOptions }
        mod bits {
            BitOperation BitRange BitSelection BitsError Combination FieldProgram RangeUnit Written
        }
        mod compared { Comparison }
        mod db [Scope Tally] { Change Db ManyVisitor VisitBytes }
        mod decimal { Number }
        mod dump { Contents Dialect DumpError PayloadReader PayloadWriter Strings }
        mod events [ClientId Event] { EventClass Interest Observer }
        mod eviction { EvictionPolicy EvictionStep }
        mod expiry { ExpiryFigures }
        mod follow { Follower HeldCommits Version }
        mod geo { Center Destination Found Order Polygon Position Search Shape }
        mod glob {}
        mod hashes { ExpiryOutcome FieldSetOptions VisitField }
        mod hyperloglog { Encoding HyperLogLog HyperLogLogError Union View }
        mod integer {}
        mod keys { ExpireConditions KeyInfo }
        mod keyspaces {}
        mod lcs { Common Match }
        mod lists { ListSearch }
        mod optimistic { CommitGuard Mark Reservation WriteSet }
        mod pace {}
        mod paged_strings { StringHead }
        mod rdb {
            Format LoadOptions Loaded Progress RdbError SaveOptions Saved SkipReason Skipped
            SkippedKey
        }
        mod read_ahead { Target }
        mod records { Records }
        mod refusal { Refusal RefusalKind Result }
        mod replica { Applied Applier LineageRecord PositionRecord }
        mod rewrite { Rewrite }
        mod score { Precision }
        mod sets { SetOperation }
        mod sort { SortBy SortOptions VisitSorted }
        mod sorted_sets {
            AddConditions Added Aggregate Combination InputScores Interval MemberBound Scored
            Selection VisitScanned VisitScored
        }
        mod store [Store] {}
        mod streams {
            AddOptions AutoClaimed ClaimOptions ClaimedParts ConsumerContents ConsumerInfo
            ConsumerName Delivery EntryRef GroupContents GroupInfo GroupPosition GroupRead
            GroupRefusal NewId PendingEntry PendingFilter PendingSummary ReadItem ReadStart Recount
            References ReleaseOptions Removal StreamContents StreamDetails StreamEntry StreamId
            StreamInfo Threshold Trim VisitEntries VisitRead
        }
        mod strings [SetOptions] { Condition Edit Expiry StringEntry }
        mod transaction [KeySet Transaction WriteStamp] { Overlay }
        mod transfer { Export Import Selection StillExport Unread VisibleFeed }
        mod value { StringWriter Type Value }
        mod waiters [Waiter] { Awaited }
        mod watch [WatchList] {}
    }
}

/// All of `ferrokit-engine`.
#[deprecated(note = "use `ferrokit_module::{store, env, failure, host}`, or depend on \
                     ferrokit-engine")]
pub mod engine {
    reexport! {
        ferrokit_engine
        aliases {
            Candidate<'a> Capabilities ChangeBatch<'a> ChangePosition CheckpointInfo CommitTicket
            DataLimit DeltaBatch<'a> Edit EditBatch EditEffect EngineUrl Entry<'a> Env Error
            KeyEdit<'a> KeyRange KeyspaceId KeyspaceLen Limited LogHistory Parts<'a> ReadOptions
            Savepoint ScanLimits Scanned Seen Sequence Span Splice<'a> Splices<'a> Stat Stats
            StoppableClock SweepCursor Swept TransactionOptions UnixMillis UrlOption Usage
            Versionstamp WaitsAlone WriteBatch WriteOptions Written
        }
        markers {
            Advice BatchOp Bulk Change ChangeFeed Changes Checkpoint Clock Completion Delta
            DeltaFeed Direction Durability EditBatches EditValue ErrorKind EvictionPolicy
            ExpiryClock Ingest Inventory Isolation KvEngine KvEngineExt KvRead Mutation Offset Op
            Ordered Random Result Snapshot Snapshots Spawner StampAt Tier Timer Transaction
            Transactions Update VisitCandidate
        }
        mod batch [WriteBatch] { BatchOp }
        mod bulk { Bulk Ingest }
        mod capabilities [Capabilities] { Tier }
        mod changes [ChangeBatch ChangePosition LogHistory] { Change ChangeFeed Changes }
        mod checkpoint [CheckpointInfo] { Checkpoint }
        mod damage {}
        mod deltas [DeltaBatch] { Delta DeltaFeed Retention VisitTimed }
        mod edit [Edit EditEffect Splice Splices] {}
        mod edit_batch [EditBatch KeyEdit] { EditBatches }
        mod engine [SweepCursor Swept] { EditValue KvEngine KvRead }
        mod entry [Entry KeyspaceId Sequence UnixMillis] { Update }
        mod env [Env StoppableClock] { Clock ExpiryClock Random Spawner Timer }
        mod error [Error] { Advice ErrorKind Result }
        mod eviction [DataLimit Limited] {
            AccessTable Budget Cache EvictionPolicy EvictionStep Evictor FrequencyOptions Ranking
            SearchStep Slice Stop Tolerance Victim VictimSearch
        }
        mod ext { KvEngineExt OwnedEntry }
        mod fallback {}
        mod inventory [Candidate Usage] { Inventory VisitCandidate }
        mod mutation [Versionstamp] { Mutation StampAt }
        mod op [WaitsAlone] { Op PendingOp }
        mod options [CommitTicket KeyspaceLen ReadOptions Seen WriteOptions Written] {
            Completion Durability
        }
        mod ordered [KeyRange ScanLimits Scanned] { Direction Ordered }
        mod parts [Parts Span] { Offset }
        mod shrinking {}
        mod snapshot { Snapshot Snapshots }
        mod stats [Stat Stats] {}
        mod transaction [Savepoint TransactionOptions] { Isolation Transaction Transactions }
        mod url [EngineUrl UrlOption] {}
    }
}

#[cfg(test)]
#[deny(unfulfilled_lint_expectations)]
mod tests {
    /// This does not compile if one of the imports gives no warning.
    #[test]
    fn old_paths_warn_and_name_the_same_items() {
        #[expect(deprecated)]
        use crate::engine::Clock;
        use crate::engine::KeyspaceId;
        #[expect(deprecated)]
        use crate::redis::Condition;
        #[expect(deprecated)]
        use crate::redis::Store;
        #[expect(deprecated)]
        use crate::redis::follow::Version;
        #[expect(deprecated)]
        use crate::redis::glob;
        use Condition::Always;

        let _: crate::Report = |_: &Store| Vec::new();
        let _: Option<&dyn crate::env::Clock> = None::<&dyn Clock>;
        // The import of a tuple struct gives no warning, but the use of its type does.
        #[expect(deprecated)]
        let keyspace: KeyspaceId = KeyspaceId(3);
        assert_eq!(keyspace, crate::store::KeyspaceId(3));
        assert_eq!(Always, crate::builtin::Condition::Always);
        let _: crate::follow::Version = Version { history: 1, position: 2 };
        assert!(glob::matches(b"a*", b"ab"));
    }
}
