//! MEMORY: the memory of the server and of keys.

use ferrokit_engine::KeyspaceId;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::Refusal;

use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::tenancy::Scope;
use crate::system::allocator;
use crate::system::process::ProcessMemory;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("4.0.0");
    group.scoped(Scope::Tenant).container("memory").summary("Shows what memory is used for.");
    group
        .scoped(Scope::Server)
        .immediate("memory|doctor", Exactly(2), doctor)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .summary("Explains in words whether memory use looks healthy.")
        .complexity("O(1)");
    group.scoped(Scope::Tenant).help("memory|help");
    group
        .scoped(Scope::Server)
        .immediate("memory|malloc-stats", Exactly(2), malloc_stats)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .summary("Shows the allocator's own statistics.")
        .complexity("Depends on how much memory is allocated, could be slow");
    group
        .scoped(Scope::Server)
        .immediate("memory|purge", Exactly(2), purge)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Has the allocator give unused memory back to the system.")
        .complexity("Depends on how much memory is allocated, could be slow");
    group
        .scoped(Scope::Server)
        .command("memory|stats", Exactly(2), stats)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .summary("Lists what takes memory, and how much.")
        .complexity("O(1)");
    group
        .scoped(Scope::Tenant)
        .command("memory|usage", AtLeast(3), usage)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::RO))
        .summary("Estimates how many bytes a key and its value take.")
        .arguments("key:key [count:integer=SAMPLES]")
        .complexity("O(N) where N is the number of samples.");
}

/// The estimated size of an entry without its key and value. Engines differ.
const ENTRY_BYTES: usize = 64;

/// `MEMORY USAGE key [SAMPLES count]`.
async fn usage(cx: &mut Context<'_>) -> Outcome {
    for at in (3..cx.args.len()).step_by(2) {
        let is_samples = cx.args.at(at).eq_ignore_ascii_case(b"samples") && at + 1 < cx.args.len();
        if !is_samples || cx.args.integer(at + 1)? < 0 {
            return Err(Refusal::SYNTAX);
        }
    }
    let key = cx.args.at(2);
    match cx.db.value_size(key).await? {
        Some(bytes) => cx.reply.count(ENTRY_BYTES + key.len() + bytes),
        None => cx.reply.null(),
    }
    Ok(())
}

async fn count_keys(cx: &mut Context<'_>) -> Result<u64, Refusal> {
    let mut keys = 0;
    for number in 0..cx.services.store().databases() {
        keys += cx.db.at(KeyspaceId(number)).len().await?.entries;
    }
    Ok(keys)
}

/// How the used bytes divide into data and overhead, for INFO and MEMORY STATS.
#[derive(Clone, Copy)]
pub(super) struct MemoryUsage {
    pub(super) used: u64,
    pub(super) startup: u64,
    pub clients: u64,
    pub(super) overhead: u64,
    pub dataset: u64,
}

impl MemoryUsage {
    pub(crate) fn of(cx: &Context<'_>) -> Self {
        let used = cx.services.persistence.data_bytes();
        let startup = cx.services.persistence.startup_bytes();
        let clients = cx.services.clients.table.memory_bytes() as u64;
        let overhead = (startup + clients).min(used);
        Self { used, startup, clients, overhead, dataset: used - overhead }
    }

    /// The share of the data in the bytes that were added since the start.
    pub(super) fn dataset_percent(self) -> f64 {
        100.0 * ratio(self.dataset, self.used.saturating_sub(self.startup)).min(1.0)
    }
}

/// The memory of the allocator, for INFO and MEMORY STATS. Each figure includes the one before.
#[derive(Clone, Copy)]
pub(super) struct AllocatorUsage {
    /// The blocks that are in use.
    pub(super) allocated: u64,
    /// The allocator's pages, with their free blocks.
    pub active: u64,
    /// All memory that belongs to no file. Engines map some of it themselves.
    pub(super) resident: u64,
    process: u64,
}

impl AllocatorUsage {
    pub(crate) fn of(memory: ProcessMemory) -> Self {
        Self {
            allocated: allocator::allocated_bytes(),
            // A page that was never touched is committed, but takes no memory.
            active: allocator::committed_bytes().min(memory.anonymous_bytes),
            resident: memory.anonymous_bytes,
            process: memory.resident_bytes,
        }
    }

    /// What each figure adds to the one before, as a ratio and in bytes: fragmentation, the
    /// allocator's overhead, and that of the process.
    pub(super) fn overheads(self) -> [(f64, i64); 3] {
        [(self.active, self.allocated), (self.resident, self.active), (self.process, self.resident)]
            .map(|(outer, inner)| (ratio(outer, inner), outer.cast_signed() - inner.cast_signed()))
    }
}

/// `part` divided by `whole`; 0 if `whole` is 0.
pub(super) fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// MEMORY STATS: the figures of Redis that have a meaning here.
async fn stats(cx: &mut Context<'_>) -> Outcome {
    let memory = ProcessMemory::now();
    let keys = count_keys(cx).await?;
    let usage = MemoryUsage::of(cx);
    let allocator = AllocatorUsage::of(memory);
    let figures = [
        ("peak.allocated", memory.peak_bytes),
        ("total.allocated", memory.resident_bytes),
        ("replication.backlog", 0),
        ("clients.slaves", 0),
        ("clients.normal", usage.clients),
        ("cluster.links", 0),
        ("lua.caches", cx.services.scripts.cache.size().1),
        ("functions.caches", cx.services.scripts.libraries.load().bytes() as u64),
        ("keys.count", keys),
        ("keys.bytes-per-key", memory.resident_bytes.checked_div(keys).unwrap_or(0)),
        ("startup.allocated", usage.startup),
        ("overhead.total", usage.overhead),
        ("dataset.bytes", usage.dataset),
        ("allocator.allocated", allocator.allocated),
        ("allocator.active", allocator.active),
        ("allocator.resident", allocator.resident),
    ];
    let ratios = [
        ("dataset.percentage", usage.dataset_percent()),
        ("peak.percentage", 100.0 * ratio(usage.used, memory.peak_bytes)),
    ];
    let [fragmentation, of_allocator, of_process] = allocator.overheads();
    let unused = memory.resident_bytes.cast_signed() - usage.used.cast_signed();
    let overheads = [
        ("allocator-fragmentation.ratio", "allocator-fragmentation.bytes", fragmentation),
        ("allocator-rss.ratio", "allocator-rss.bytes", of_allocator),
        ("rss-overhead.ratio", "rss-overhead.bytes", of_process),
        (
            "fragmentation",
            "fragmentation.bytes",
            (ratio(memory.resident_bytes, usage.used), unused),
        ),
    ];
    cx.reply.map(figures.len() + ratios.len() + 2 * overheads.len());
    for (name, value) in figures {
        cx.reply.field(name).integer(i64::try_from(value).unwrap_or(i64::MAX));
    }
    for (name, value) in ratios {
        cx.reply.field(name).double(value);
    }
    for (ratio_name, bytes_name, (ratio, bytes)) in overheads {
        cx.reply.field(ratio_name).double(ratio);
        cx.reply.field(bytes_name).integer(bytes);
    }
    Ok(())
}

/// MEMORY DOCTOR: explains what the process uses and which limits there are.
fn doctor(cx: &mut Context<'_>) -> Outcome {
    let memory = ProcessMemory::now();
    let maxmemory = cx.services.settings.maxmemory.get();
    let limit = match maxmemory {
        0 => "Data has no limit: maxmemory is 0.".to_owned(),
        limit => format!("Data may take {} MiB: maxmemory.", limit >> 20),
    };
    let now = memory.resident_bytes >> 20;
    let peak = memory.peak_bytes >> 20;
    let report = format!("The process takes {now} MiB now and took {peak} MiB at most.\n{limit}\n");
    cx.reply.verbatim(&report);
    Ok(())
}

fn malloc_stats(cx: &mut Context<'_>) -> Outcome {
    cx.reply.verbatim(&allocator::statistics());
    Ok(())
}

fn purge(cx: &mut Context<'_>) -> Outcome {
    allocator::purge();
    cx.reply.ok();
    Ok(())
}
