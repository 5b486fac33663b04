//! `ferrokit-server import`: fills an empty store from a file of Redis or Valkey.

#![expect(clippy::disallowed_methods, reason = "the operator's file, which may be a pipe")]

use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead, BufReader, Cursor, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;

use ferrokit_engine::{Durability, Error, Result};
use ferrokit_module::Module;
use ferrokit_redis::{Store, rdb};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::importing::{Import, error_of};
use ferrokit_server_core::persistence::opening::Opening;
use ferrokit_server_core::persistence::setups::take_setups;
use ferrokit_server_core::system::allocator;
use ferrokit_server_replication::links::append_only::{self, Replay, Replayed};
use ferrokit_server_replication::state::records::{self, Progress};
use ferrokit_server_replication::state::stream::Stream;
use ferrokit_server_tenants::importing::TenantImport;
use ferrokit_service::config_file;
use ferrokit_storage::Host;

use super::progress::{Ticker, tell};
use super::{Arguments, Tool};

pub(crate) const TOOL: Tool = Tool {
    name: "import",
    usage: "FILE [CONFIGURATION] [OPTION]... [--NAME VALUE...]...",
    summary: "Fills an empty store from an RDB file or the append-only files of Redis or Valkey",
    details: "\
FILE is an RDB file, an append-only file, a manifest, the directory with a manifest, or - for
standard input. The other arguments name the store as they do for the server, which must not be
running. After a failure the store is empty.

  --skip-unsupported  Leaves out the keys, libraries and commands that the store cannot take
  --tenant NAME       Creates this tenant from an RDB file. The store may have other data, and keeps
                      them after a failure. In a running server, TENANT IMPORT does the same
  --replace           With --tenant: replaces the data of a tenant that exists
",
    run,
};

const READ_BYTES: usize = 256 << 10;

fn run(mut arguments: Arguments, mut modules: Vec<Module>) -> Result<ExitCode> {
    let skips_unsupported = arguments.flag("--skip-unsupported");
    let replaces = arguments.flag("--replace");
    let tenant = arguments.value("--tenant")?.map(String::into_bytes);
    if replaces && tenant.is_none() {
        return Err(arguments.refused("--replace needs --tenant"));
    }
    let of_tenant = tenant.map(|tenant| TenantImport { tenant, replaces, skips_unsupported });
    // A wrong name should leave no new store behind.
    let inputs = inputs(arguments.file()?)?;
    let program = Rc::clone(&arguments.program);
    let config = arguments.configure()?;
    allocator::configure();
    let host = Host::system(config.settings.io_backend())?;
    let setups = take_setups(&mut modules);
    let services = Services::offline(&host, &config, &*program, modules)?;
    let mut ticker = Ticker::new(&*host.env.clock);
    let mut summary = String::new();
    let import = |store: &Store| {
        if store.engine().capabilities().strongest_durability == Durability::Memory {
            let why =
                "this engine keeps nothing; name a directory, or let the server load dump.rdb";
            return Err(Error::invalid(TOOL.name, why));
        }
        if let Some(job) = &of_tenant {
            summary = fill_tenant(&services, job, &inputs, &mut ticker)?;
            return Ok(());
        }
        let import = Import { host: &host, store, name: "", skips_unsupported };
        check_store(&import)?;
        summary = import.whole_or_not_at_all(|| fill(&services, &import, &inputs, &mut ticker))?;
        Ok(())
    };
    services.persistence.open(Opening { setups, ..Opening::default() }, import, |_| Ok(()))?;
    services.persistence.close_engine()?;
    tell(&format!("{summary}; it took {:.2} s", ticker.seconds()));
    Ok(ExitCode::SUCCESS)
}

fn fill_tenant(
    services: &Services,
    job: &TenantImport,
    paths: &[Option<PathBuf>],
    ticker: &mut Ticker<'_>,
) -> Result<String> {
    let host = &services.host;
    let store = services.store();
    let input = match paths {
        [only] => Some(Input::open(only.as_deref())?),
        _ => None,
    };
    let why = "a tenant takes only an RDB file; import into a new store first, and export that";
    let mut input =
        input.filter(|it| !it.is_append_only).ok_or_else(|| Error::invalid(TOOL.name, why))?;
    if host.wait(records::load::<Progress>(store))?.is_some()
        || host.wait(store.shard_record())?.is_some()
    {
        let why =
            "the store belongs to a replica, or to a cluster: send TENANT IMPORT to a primary";
        return Err(Error::invalid(TOOL.name, why));
    }
    // Replicas may resume from the log, which must then have every write.
    let stream = Stream::new(&host.env);
    host.wait(stream.recover(store))?;
    host.wait(store.finish_commits_of_tenants())?;
    host.wait(services.tenants.load(store))?;
    job.run(services, |import| load(import, &mut input, ticker)).map_err(error_of)
}

/// Refuses a store that has data.
fn check_store(import: &Import<'_>) -> Result<()> {
    let Import { host, store, .. } = import;

    host.wait(rdb::discard_unfinished_load(store)).map_err(error_of)?;
    if !host.wait(rdb::is_empty(store)).map_err(error_of)? {
        let why = "the store has keys or libraries; name a new one with --engine or --dir";
        return Err(Error::invalid(TOOL.name, why));
    }
    Ok(())
}

/// The files to read: those of a manifest, or the one that is named. `None` is standard input.
fn inputs(path: Option<PathBuf>) -> Result<Vec<Option<PathBuf>>> {
    let Some(mut path) = path else { return Ok(vec![None]) };
    let is_manifest = |path: &Path| path.extension().is_some_and(|it| it == "manifest");
    if path.metadata().map_err(failed(&path))?.is_dir() {
        let entries = path.read_dir().map_err(failed(&path))?.flatten().map(|entry| entry.path());
        // Redis writes a new manifest under this prefix first.
        let is_complete =
            |it: &Path| !it.file_name().is_some_and(|it| it.as_bytes().starts_with(b"temp-"));
        let manifests: Vec<_> = entries.filter(|it| is_manifest(it) && is_complete(it)).collect();
        let [manifest] = <[_; 1]>::try_from(manifests).map_err(|found| {
            let why = format!("{}: it has {} manifests; name a file", path.display(), found.len());
            Error::invalid(TOOL.name, why)
        })?;
        path = manifest;
    }
    if !is_manifest(&path) {
        return Ok(vec![Some(path)]);
    }
    let text = config_file::read(&path).map_err(failed(&path))?;
    let names = append_only::files_in_manifest(&text)
        .map_err(|why| Error::invalid(TOOL.name, format!("{}: {why}", path.display())))?;
    let part = |name: Vec<u8>| {
        let part = path.with_file_name(OsStr::from_bytes(&name));
        part.metadata().map_err(failed(&part))?;
        Ok(Some(part))
    };
    names.into_iter().map(part).collect()
}

fn failed(path: &Path) -> impl Fn(std::io::Error) -> Error + use<> {
    let name = path.display().to_string();
    move |error| Error::io(TOOL.name, error).with_file(&name)
}

/// An open input.
struct Input {
    name: String,
    /// Unknown for a pipe.
    bytes: Option<u64>,
    reader: Box<dyn BufRead + Send>,
    is_append_only: bool,
}

impl Input {
    fn open(path: Option<&Path>) -> Result<Self> {
        let name = path.unwrap_or(Path::new("standard input"));
        let mut bytes = None;
        let mut reader: Box<dyn Read + Send> = match path {
            None => Box::new(std::io::stdin()),
            Some(path) => {
                let file = File::open(path).map_err(failed(name))?;
                bytes = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
                Box::new(file)
            }
        };
        let mut start = Vec::new();
        reader
            .by_ref()
            .take(append_only::HEADER_BYTES)
            .read_to_end(&mut start)
            .map_err(failed(name))?;
        let is_append_only = append_only::is_append_only(&start);
        let reader =
            Box::new(BufReader::with_capacity(READ_BYTES, Cursor::new(start).chain(reader)));
        Ok(Self { name: name.display().to_string(), bytes, reader, is_append_only })
    }
}

/// Writes all that the inputs hold to the store, and says what that was.
fn fill(
    services: &Arc<Services>,
    import: &Import<'_>,
    paths: &[Option<PathBuf>],
    ticker: &mut Ticker<'_>,
) -> Result<String> {
    // All are open before the first is read, so that a rewrite by a running Redis takes none away.
    let inputs = paths.iter().map(|path| Input::open(path.as_deref()));
    match inputs.collect::<Result<Vec<_>>>()?.as_mut_slice() {
        [only] if !only.is_append_only => load(import, only, ticker),
        parts => replay(services, import, parts, ticker),
    }
}

fn load(import: &Import<'_>, input: &mut Input, ticker: &mut Ticker<'_>) -> Result<String> {
    let Input { name, bytes, reader, .. } = input;
    let import = Import { name, ..*import };
    let loaded = import.load_rdb(reader, &mut |done| ticker.tell_of_file(done, *bytes))?;
    // Later writes must not be lost silently.
    let rest = reader.fill_buf().map_err(failed(Path::new(name)))?;
    if rest.first().is_some_and(|next| b"*#".contains(next)) {
        let why = format!(
            "{name}: commands follow at offset {}, but the file is no base of an append-only file",
            loaded.bytes
        );
        return Err(Error::unsupported(TOOL.name, why));
    }
    if loaded.skipped.count > 0 {
        tell(&format!("left out {}", loaded.skipped));
    }
    Ok(format!(
        "imported {} keys and {} libraries from {} bytes; {} keys had expired",
        loaded.keys,
        loaded.libraries.len(),
        loaded.bytes,
        loaded.expired_keys,
    ))
}

fn replay(
    services: &Arc<Services>,
    import: &Import<'_>,
    parts: &mut [Input],
    ticker: &mut Ticker<'_>,
) -> Result<String> {
    let mut replay = Replay::begin(services)?;
    for Input { name, bytes, reader, .. } in parts {
        let import = Import { name, ..*import };
        replay.file(&import, reader, &mut |done| ticker.tell_of_file(done, *bytes))?;
    }
    let Replayed { base_keys, commands, failed_commands, torn_bytes } = replay.done;
    if torn_bytes > 0 {
        tell(&format!(
            "left out the last {torn_bytes} bytes: they are no whole command or transaction"
        ));
    }
    if failed_commands > 0 {
        tell(&format!("left out {failed_commands} commands"));
    }
    Ok(format!("imported {base_keys} keys and {commands} commands"))
}
