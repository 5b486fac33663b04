//! INFO about the process: server, clients, memory, processor.

use std::path::PathBuf;
use std::sync::LazyLock;

use ferrokit_service::systemd::SOCKET_VARIABLE;
use ferrokit_work::Purpose;

use super::Text;
use crate::clients::client::ClientFlags;
use crate::commands::builtin::memory::{AllocatorUsage, MemoryUsage, ratio};
use crate::commands::context::Context;
use crate::configuration::REDIS_VERSION;
use crate::network::reactor::Reactor;
use crate::system::allocator;
use crate::system::process::{ProcessMemory, ProcessTime, system_memory_bytes};

static EXECUTABLE: LazyLock<PathBuf> =
    LazyLock::new(|| std::env::current_exe().unwrap_or_default());

pub(super) fn server(cx: &Context<'_>, out: &mut Text) {
    let services = cx.services;
    let uptime = cx.services.instance.uptime();
    let is_supervised = std::env::var_os(SOCKET_VARIABLE).is_some();
    out.section("Server");
    out.field("redis_version", REDIS_VERSION);
    out.field("redis_git_sha1", "00000000");
    out.field("redis_git_dirty", 0);
    out.field("redis_build_id", "0");
    out.field("redis_mode", cx.services.mode());
    out.field("ferrokit_version", env!("CARGO_PKG_VERSION"));
    services.tenant().into_iter().for_each(|tenant| out.field("tenant", &tenant.name));
    out.field("os", format_args!("{} {}", std::env::consts::OS, std::env::consts::ARCH));
    out.field("arch_bits", usize::BITS);
    out.field("monotonic_clock", "POSIX clock_gettime");
    out.field("multiplexing_api", multiplexing_api());
    out.field("io_backend", services.host.fs.backend());
    out.field("worker_threads", services.listening.workers());
    out.field("process_id", std::process::id());
    out.field("process_supervised", if is_supervised { "systemd" } else { "no" });
    out.field("run_id", &services.instance.run_id);
    let ports = [services.settings.port.get(), services.settings.tls_port.get()];
    out.field("tcp_port", ports.into_iter().find(|port| *port != 0).unwrap_or(0));
    out.field("server_time_usec", services.instance.unix_micros());
    out.field("uptime_in_seconds", uptime);
    out.field("uptime_in_days", uptime / 86_400);
    // The expiry cycle runs this often per second.
    out.field("hz", 10);
    out.field("configured_hz", 10);
    out.field("lru_clock", (services.host.env.clock.now().0 / 1000) & 0x00FF_FFFF);
    out.field("executable", EXECUTABLE.display());
    out.field("config_file", services.settings.file().unwrap_or_default());
    out.field("io_threads_active", u8::from(services.listening.workers() > 1));
}

/// What this worker waits in.
fn multiplexing_api() -> &'static str {
    match Reactor::current() {
        Some(_) => "io_uring",
        None if cfg!(target_os = "linux") => "epoll",
        None => "kqueue",
    }
}

pub(super) fn clients(cx: &Context<'_>, out: &mut Text) {
    let clients = &cx.services.clients.table;
    out.section("Clients");
    out.field("connected_clients", clients.count());
    out.field("cluster_connections", 0);
    out.field("maxclients", clients.limit());
    let (input, output) = clients.largest_buffers();
    out.field("client_recent_max_input_buffer", input);
    out.field("client_recent_max_output_buffer", output);
    out.field("blocked_clients", clients.count_with(ClientFlags::BLOCKED));
    out.field("tracking_clients", cx.services.clients.tracking.clients());
    out.field("clients_in_timeout_table", clients.count_with(ClientFlags::TIMED));
    let (awaited, for_any_write) = cx.services.store().awaited_keys();
    out.field("total_blocking_keys", awaited);
    out.field("total_blocking_keys_on_nokey", for_any_write);
}

pub(super) fn memory(cx: &Context<'_>, out: &mut Text) {
    let memory = ProcessMemory::now();
    let settings = &cx.services.settings;
    let usage = MemoryUsage::of(cx);
    let MemoryUsage { used, startup, clients, overhead, dataset } = usage;
    let ProcessMemory { resident_bytes: resident, peak_bytes: peak, .. } = memory;
    let of_allocator = AllocatorUsage::of(memory);
    out.section("Memory");
    out.bytes("used_memory", used);
    out.bytes("used_memory_rss", resident);
    out.bytes("used_memory_peak", peak);
    out.field("used_memory_peak_perc", format_args!("{:.2}%", 100.0 * ratio(used, peak)));
    out.field("used_memory_overhead", overhead);
    out.field("used_memory_startup", startup);
    out.field("used_memory_dataset", dataset);
    out.field("used_memory_dataset_perc", format_args!("{:.2}%", usage.dataset_percent()));
    out.field("allocator_allocated", of_allocator.allocated);
    out.field("allocator_allocated_peak", allocator::peak_bytes());
    out.field("allocator_active", of_allocator.active);
    out.field("allocator_resident", of_allocator.resident);
    out.bytes("total_system_memory", system_memory_bytes());
    scripts(cx, out);
    out.bytes("maxmemory", settings.maxmemory.get());
    out.field("maxmemory_policy", settings.maxmemory_policy.name());
    let names = [
        ("allocator_frag_ratio", "allocator_frag_bytes"),
        ("allocator_rss_ratio", "allocator_rss_bytes"),
        ("rss_overhead_ratio", "rss_overhead_bytes"),
    ];
    for ((ratio_name, bytes_name), (ratio, bytes)) in
        names.into_iter().zip(of_allocator.overheads())
    {
        out.field(ratio_name, format_args!("{ratio:.2}"));
        out.field(bytes_name, bytes);
    }
    out.field("mem_fragmentation_ratio", format_args!("{:.2}", ratio(resident, used)));
    out.field("mem_fragmentation_bytes", resident.cast_signed() - used.cast_signed());
    out.field("mem_not_counted_for_evict", cx.services.persistence.backlog_bytes());
    out.field("mem_replication_backlog", 0);
    out.field("mem_total_replication_buffers", 0);
    out.field("mem_clients_slaves", 0);
    out.field("mem_clients_normal", clients);
    out.field("mem_cluster_links", 0);
    out.field("mem_aof_buffer", 0);
    out.field("mem_resident_pages", cx.services.store().resident_bytes());
    requests(cx, out);
    if cx.services.tenancy.is_none() {
        super::holders::write(cx.services, memory, of_allocator, out);
    }
    out.field("mem_allocator", allocator::name());
    // Databases are emptied in constant time, and keys are freed where they are removed.
    out.field("active_defrag_running", 0);
    out.field("lazyfree_pending_objects", 0);
    out.field("lazyfreed_objects", 0);
}

/// A tenant sees only the fields of its own share.
fn requests(cx: &Context<'_>, out: &mut Text) {
    let pool = &cx.services.request_memory;
    out.field("mem_requests", pool.reserved());
    for purpose in Purpose::ALL {
        out.prefixed_field("mem_requests_", purpose.name(), pool.reserved_for(*purpose));
    }
    out.field("mem_requests_peak", pool.peak());
    out.field("mem_requests_max", pool.limit().unwrap_or(0));
    out.field("mem_requests_usable", pool.usable().unwrap_or(0));
    out.field("mem_requests_refusals", pool.refusals());
    out.field("mem_own_requests", cx.services.memory.reserved());
    out.field("mem_own_requests_refusals", cx.services.memory.refusals());
}

pub(super) fn cpu(out: &mut Text) {
    let time = ProcessTime::now();
    let main_thread = ProcessTime::of_main_thread();
    out.section("CPU");
    for (name, secs) in [
        ("used_cpu_sys", time.system_secs),
        ("used_cpu_user", time.user_secs),
        ("used_cpu_sys_children", time.children_system_secs),
        ("used_cpu_user_children", time.children_user_secs),
        ("used_cpu_sys_main_thread", main_thread.system_secs),
        ("used_cpu_user_main_thread", main_thread.user_secs),
    ] {
        out.field(name, format_args!("{secs:.6}"));
    }
}

/// Scripts and functions share their interpreters, whose memory is shown as that of EVAL.
fn scripts(cx: &Context<'_>, out: &mut Text) {
    let scripts = &cx.services.scripts;
    let (cached, cached_bytes) = scripts.cache.size();
    let libraries = scripts.libraries.load();
    let lua_bytes = scripts.pool.bytes();
    out.bytes("used_memory_lua", lua_bytes);
    out.field("used_memory_vm_eval", lua_bytes);
    out.field("used_memory_scripts_eval", cached_bytes);
    out.field("number_of_cached_scripts", cached);
    out.field("number_of_functions", libraries.function_count());
    out.field("number_of_libraries", libraries.iter().len());
    let wasm_bytes = scripts.pool.sandbox_bytes();
    out.field("used_memory_vm_functions", wasm_bytes);
    out.bytes("used_memory_vm_total", lua_bytes + wasm_bytes);
    out.field("used_memory_functions", libraries.bytes());
    out.bytes("used_memory_scripts", cached_bytes + libraries.bytes() as u64);
}

pub(super) fn modules(cx: &Context<'_>, out: &mut Text) {
    out.section("Modules");
    let modules = &cx.services.registry.modules;
    for module in modules {
        out.field("module", format_args!("name={},ver={}", module.name, module.version));
    }
    let reports = modules.iter().filter_map(|module| module.report);
    for (name, value) in reports.flat_map(|report| report(cx.services.store())) {
        out.field(name, value);
    }
}

/// The figures of each module whose name is among the arguments, as a section of its own.
pub(super) fn named_modules(cx: &Context<'_>, out: &mut Text) {
    for module in &cx.services.registry.modules {
        let is_named = (1..cx.args.len()).any(|index| cx.args.is(index, module.name));
        if let Some(report) = module.report.filter(|_| is_named) {
            out.section(module.name);
            report(cx.services.store())
                .into_iter()
                .for_each(|(name, value)| out.field(name, value));
        }
    }
}
