//! `ferrokit-server export`: writes a store that no server has open as an RDB file.

#![expect(clippy::disallowed_methods, reason = "the operator's file, which may be a pipe")]

use std::fs::File;
use std::io::{IsTerminal, Read, Write};
use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;

use ferrokit_engine::{EngineUrl, Error, ErrorKind, Result};
use ferrokit_module::Module;
use ferrokit_redis::Store;
use ferrokit_redis::dump::functions::is_wasm;
use ferrokit_redis::rdb::{self, Format, RdbError, SaveOptions, Saved, SkipReason, Skipped};
use ferrokit_server_core::commands::importing::{error_of, file_error};
use ferrokit_server_core::commands::seams::{Assembly, Copies, Kept, Program};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::persistence::setups::take_setups;
use ferrokit_server_core::persistence::shard_file::ShardFields;
use ferrokit_server_core::tenants::Catalog;
use ferrokit_server_replication::links::append_only::HEADER_BYTES;
use ferrokit_server_replication::links::redis_files::RedisFiles;
use ferrokit_storage::Host;

use super::progress::{Ticker, tell};
use super::{Arguments, Tool};

pub(crate) const TOOL: Tool = Tool {
    name: "export",
    usage: "FILE [CONFIGURATION] [OPTION]... [--NAME VALUE...]...",
    summary: "Writes a store as an RDB file for Redis or Valkey",
    details: "\
FILE may be - for standard output. The other arguments name the store as they do for the server.
The store is only read, and no server may have it open. A checkpoint is a store too.
Damaged keys are left out and reported; the exit status is then 1.
An RDB file of Redis or Valkey that has the name already is kept as FILE.replaced.

  --tenant NAME          Writes this tenant. A file has only one, by default the default tenant
  --format common        RDB 11, for Redis 7.2 and later and for Valkey (the default)
  --format redis         RDB 12, for Redis 7.4 and later; it has the expiries of hash fields
  --format redis-8.8     RDB 14, for Redis 8.8 and later; it also has arrays, and streams' producers
  --format valkey        VALKEY080, for Valkey 9 and later; it has the expiries of hash fields
  --drop-field-expiries  In RDB 11, writes such fields as if they had no expiry
  --keep-module-values   Writes the values of modules, for a server with the same modules,
                         and WebAssembly libraries
  --skip-unsupported     Leaves out the keys and libraries that the file cannot hold
",
    run,
};

fn run(mut arguments: Arguments, mut modules: Vec<Module>) -> Result<ExitCode> {
    let mut options = take_options(&mut arguments)?;
    let tenant = arguments.value("--tenant")?;
    let path = arguments.file()?;
    if path.is_none() && std::io::stdout().is_terminal() {
        return Err(arguments.refused("standard output is a terminal"));
    }
    let program = Rc::clone(&arguments.program);
    let config = arguments.configure()?;
    let host = Host::system(config.settings.io_backend())?;
    let scratch = path.as_deref().and_then(scratch_directory_for);
    let whole = open_to_export(&host, config.settings.engine_to_read(&host)?, scratch)?;
    let engine = Arc::clone(whole.engine());
    let mut store = match tenant {
        Some(name) => host.wait(store_of_tenant(&whole, &name))?,
        None => {
            // Damage must not keep the keys from being saved.
            tell_omissions(&*program, &host, &config.settings, &whole)
                .unwrap_or_else(|error| tell(&format!("the file may lack something: {error}")));
            whole
        }
    };
    if options.keeps_module_values {
        for (_, setup) in take_setups(&mut modules) {
            host.wait(setup(&mut store)).map_err(error_of)?;
        }
    }
    options.aux_fields = host.wait(ShardFields::of_store(&store, None))?.to_aux_fields();
    let libraries = host.wait(store.libraries()).map_err(error_of)?;
    let libraries = exportable(&libraries, &options)?;
    let name = path.as_ref().map_or("standard output".into(), |path| path.display().to_string());
    let mut ticker = Ticker::new(&*host.env.clock);
    let mut damage = Vec::new();
    let save = |output: &mut (dyn Write + Send)| {
        let mut progress = |done: &_| ticker.tell_of_file(done, None);
        let saving = rdb::save_readable(&store, &libraries, output, options, &mut progress);
        let (saved, skipped) = host.wait(saving).map_err(|error| match error {
            RdbError::Unsupported(skipped) => unsupported(&skipped),
            error => file_error(TOOL.name, &name, error),
        })?;
        damage = skipped;
        Ok(saved)
    };
    let saved = match &path {
        None => save(&mut std::io::stdout())?,
        Some(path) => write_file(path, save)?,
    };
    host.wait(engine.close())?;
    if saved.skipped.count > 0 {
        tell(&format!("left out {}", saved.skipped));
    }
    tell(&format!(
        "exported {} keys and {} libraries as {} bytes in {:.2} s",
        saved.keys,
        libraries.len(),
        saved.bytes,
        ticker.seconds(),
    ));
    if let Some(outdated) = RedisFiles::find(&host, &config.settings).append_only {
        tell(&format!(
            "with appendonly yes, Redis loads {} and no RDB file; start it with --appendonly no, \
             and then send CONFIG SET appendonly yes",
            outdated.path()
        ));
    }
    if !damage.is_empty() {
        tell("the file is incomplete: it lacks the keys in these damaged places");
        damage.iter().for_each(|error| tell(&format!("  {error}")));
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

/// Lets the store keep a large index in temporary files. Damage or a full device can prevent that,
/// and saving the data then counts more than the memory.
fn open_to_export(host: &Host, url: EngineUrl, scratch: Option<String>) -> Result<Store> {
    let Some(directory) = scratch else { return open_read_only(host, url) };
    match open_read_only(host, url.clone().with_default("read_only_scratch", directory)) {
        Err(error) if matches!(error.kind(), ErrorKind::Corruption | ErrorKind::OutOfSpace) => {
            open_read_only(host, url)
        }
        opened => opened,
    }
}

/// The directory in which the file will be created. A pipe or a device has none.
fn scratch_directory_for(file: &Path) -> Option<String> {
    if file.metadata().is_ok_and(|old| !old.is_file()) {
        return None;
    }
    let file = file.canonicalize().or_else(|_| std::path::absolute(file)).ok()?;
    file.parent().filter(|directory| directory.is_dir())?.to_str().map(str::to_owned)
}

fn tell_omissions(
    program: &dyn Program,
    host: &Host,
    settings: &Arc<Settings>,
    store: &Store,
) -> Result<()> {
    let mut assembly = Assembly::new(host, settings, 1);
    program.install(&mut assembly)?;
    let mut kept = host.wait(Kept::list(&assembly.features, store)).map_err(error_of)?;
    if let Some(lacking) = Kept::left_out(&kept, Copies::FILE) {
        tell(&format!("left out: {lacking}; --tenant exports a tenant"));
    }
    kept.retain(|it| it.copied_by.contains(Copies::FILE));
    if let Some(ignored) = Kept::left_out(&kept, Copies::REDIS) {
        tell(&format!("only ferrokit reads: {ignored}"));
    }
    Ok(())
}

async fn store_of_tenant(whole: &Store, name: &str) -> Result<Store> {
    let catalog = Catalog::default();
    catalog.load(whole).await?;
    let tenant = catalog.get(name.as_bytes()).map_err(error_of)?;
    if tenant.definition() != Arc::default() {
        tell("left out: the tenant's quotas, parameters and users");
    }
    let store = whole.on_partition(tenant.partition)?;
    store.finish_interrupted_commit().await?;
    Ok(store)
}

fn take_options(arguments: &mut Arguments) -> Result<SaveOptions> {
    let format = match arguments.value("--format")?.as_deref() {
        None | Some("common") => Format::Common,
        Some("redis") => Format::Redis,
        Some("redis-8.8") => Format::Redis8_8,
        Some("valkey") => Format::Valkey,
        Some(_) => return Err(arguments.refused("--format is common, redis, redis-8.8 or valkey")),
    };
    let drops_field_expiries = arguments.flag("--drop-field-expiries");
    if drops_field_expiries && format != Format::Common {
        return Err(arguments.refused("--drop-field-expiries needs --format common"));
    }
    Ok(SaveOptions {
        format,
        drops_field_expiries,
        keeps_module_values: arguments.flag("--keep-module-values"),
        skips_unsupported: arguments.flag("--skip-unsupported"),
        aux_fields: Vec::new(),
    })
}

pub(crate) fn open_read_only(host: &Host, url: EngineUrl) -> Result<Store> {
    if url.take_bool("read_only")? == Some(false) {
        return Err(Error::invalid(TOOL.name, "the URL has read_only=false"));
    }
    let url = url.with_option("read_only", true);
    let engine = ferrokit_engines::open_parsed(host, &url).map_err(|error| match error.kind() {
        ErrorKind::Locked => {
            let advice = "stop the server, or let it SAVE and name the checkpoint with --engine";
            Error::new(ErrorKind::Locked, TOOL.name, advice).with_source(error)
        }
        _ => error,
    })?;
    let store = Store::without_accesses(engine, &host.env);
    host.wait(store.finish_interrupted_commit())?;
    if host.wait(rdb::has_unfinished_load(&store)).map_err(error_of)? {
        return Err(Error::invalid(TOOL.name, "the store has only a part of an import"));
    }
    Ok(store)
}

/// Redis refuses a whole file for one WebAssembly library.
fn exportable<'l>(libraries: &'l [Vec<u8>], options: &SaveOptions) -> Result<Vec<&'l [u8]>> {
    let mut kept = Vec::new();
    for text in libraries {
        if options.keeps_module_values || !is_wasm(text) {
            kept.push(text.as_slice());
            continue;
        }
        let shebang = text.split(|byte| *byte == b'\n').next().unwrap_or_default().escape_ascii();
        if !options.skips_unsupported {
            let advice = "--keep-module-values writes it, and --skip-unsupported leaves it out";
            let why = format!("only ferrokit loads the library \"{shebang}\"\n{advice}");
            return Err(Error::unsupported(TOOL.name, why));
        }
        tell(&format!("left out the library \"{shebang}\""));
    }
    Ok(kept)
}

fn unsupported(skipped: &Skipped) -> Error {
    let mut message = format!("the file cannot hold {skipped}\n");
    let has = |is_it: fn(&SkipReason) -> bool| skipped.listed.iter().any(|key| is_it(&key.reason));
    if has(|reason| *reason == SkipReason::FieldExpiries) {
        message += "--format redis and --format valkey keep field expiries, ";
        message += "and --drop-field-expiries drops them\n";
    }
    if has(|reason| *reason == SkipReason::Array) {
        message += "--format redis-8.8 keeps arrays\n";
    }
    if has(|reason| matches!(reason, SkipReason::Module(_))) {
        message += "--keep-module-values writes values that only these modules read\n";
    }
    Error::unsupported(TOOL.name, message + "--skip-unsupported leaves these keys out")
}

/// The file gets its name once it is complete and durable. A pipe or a device is written directly.
fn write_file(
    path: &Path,
    save: impl FnOnce(&mut (dyn Write + Send)) -> Result<Saved>,
) -> Result<Saved> {
    let failed = |error| Error::io(TOOL.name, error).with_file(&path.display().to_string());
    let old = path.metadata().ok();
    if old.as_ref().is_some_and(|old| old.is_dir()) {
        let why = "it is a directory, such as a checkpoint; move it away, or name another file";
        return Err(Error::invalid(TOOL.name, format!("{}: {why}", path.display())));
    }
    if old.as_ref().is_some_and(|old| !old.is_file()) {
        return save(&mut File::options().write(true).open(path).map_err(failed)?);
    }
    // A link stays one, and its target is replaced.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut temporary = path.clone().into_os_string();
    temporary.push(format!(".{}.tmp", std::process::id()));
    let mut file = File::create_new(&temporary).map_err(failed)?;
    let written = (|| {
        if let Some(old) = old {
            file.set_permissions(old.permissions()).map_err(failed)?;
        }
        let saved = save(&mut file)?;
        file.sync_all().map_err(failed)?;
        keep_file_of_redis(&path).map_err(failed)?;
        std::fs::rename(&temporary, &path).map_err(failed)?;
        let directory = File::open(path.parent().unwrap_or(&path)).map_err(failed)?;
        directory.sync_all().map_err(failed)?;
        Ok(saved)
    })();
    if written.is_err() {
        // The first error is the one to report.
        let _ = std::fs::remove_file(&temporary);
    }
    written
}

/// Gives a second name to an RDB file that ferrokit has not written. It may be the only copy of its
/// data, as when the wrong store is exported.
fn keep_file_of_redis(path: &Path) -> std::io::Result<()> {
    const OWN_FIELD: &[u8] = b"ferrokit-ver";
    if !path.try_exists()? {
        return Ok(());
    }
    let mut start = Vec::new();
    File::open(path)?.take(HEADER_BYTES).read_to_end(&mut start)?;
    let is_rdb = start.starts_with(b"REDIS") || start.starts_with(b"VALKEY");
    if !is_rdb || start.windows(OWN_FIELD.len()).any(|bytes| bytes == OWN_FIELD) {
        return Ok(());
    }
    let mut kept = path.as_os_str().to_owned();
    kept.push(".replaced");
    while std::fs::exists(&kept)? {
        kept.push("~");
    }
    // Not every file system has links.
    std::fs::hard_link(path, &kept).or_else(|_| std::fs::rename(path, &kept))?;
    tell(&format!("the earlier file is kept as {}", kept.display()));
    Ok(())
}
