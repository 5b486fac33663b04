//! Answers the SYNC of `redis-cli --rdb` with an RDB file, which is made from a checkpoint.

use std::fs::File;
use std::io::{Read, Seek};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_redis::Store;
use ferrokit_redis::rdb::{self, Format, RdbError, SaveOptions, SkipReason};
use tokio::io::AsyncWriteExt;

use super::fault::{self, Fault};
use crate::clients::client::{Client, Ending};
use crate::commands::Services;
use crate::commands::importing::file_error;
use crate::network::transport::Transport;
use crate::persistence::frozen::Frozen;
use crate::persistence::opening::PLACEHOLDER_URL;

const OPERATION: &str = "sync";
const KEEP_ALIVE_TIME: Duration = Duration::from_millis(500);
const WRITE_BYTES: usize = 256 << 10;

pub(super) async fn send(
    services: &Arc<Services>,
    mut transport: Box<dyn Transport>,
    client: &Client,
    has_only_functions: bool,
) -> fault::Result<()> {
    let shared = Arc::clone(services);
    let id = client.id;
    let mut making =
        tokio::task::spawn_blocking(move || make_file(&shared, id, has_only_functions));
    let made = loop {
        match tokio::time::timeout(KEEP_ALIVE_TIME, &mut making).await {
            Ok(made) => break made.map_err(|error| Fault::passing(error.to_string()))?,
            Err(_) => write(services, &mut transport, client, b"\n").await?,
        }
    };
    let mut file = match made {
        Ok(file) => file,
        Err(error) => {
            let fault = Fault::from(error);
            write(services, &mut transport, client, format!("-ERR {fault}\r\n").as_bytes()).await?;
            return Err(fault);
        }
    };
    let length = format!("${}\r\n", file.metadata()?.len());
    write(services, &mut transport, client, length.as_bytes()).await?;
    file.rewind()?;
    let mut buffer = vec![0; WRITE_BYTES];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(()),
            len => write(services, &mut transport, client, &buffer[..len]).await?,
        }
    }
}

async fn write(
    services: &Services,
    transport: &mut Box<dyn Transport>,
    client: &Client,
    bytes: &[u8],
) -> fault::Result<()> {
    if client.ending() != Ending::Open {
        return Err(Fault::passing("the connection was killed"));
    }
    let patience = Duration::from_secs(services.settings.repl_timeout.get_unsigned());
    let written = tokio::time::timeout(patience, transport.write_all(bytes)).await;
    Ok(written.map_err(|_| Fault::passing("it has taken nothing for repl-timeout"))??)
}

/// Returns a file that has no name any more.
fn make_file(services: &Services, client: u64, has_only_functions: bool) -> Result<File> {
    let host = &services.host;
    let frozen = Frozen::begin(&services.persistence, client)?;
    let store = match has_only_functions {
        true => Store::without_accesses(ferrokit_engines::open(host, PLACEHOLDER_URL)?, &host.env),
        false => frozen.take_store()?.with_types_of(services.store()),
    };
    let source = if has_only_functions { services.store() } else { &store };
    let libraries = host.wait(source.libraries()).map_err(|it| it.into_error(OPERATION))?;
    let libraries: Vec<&[u8]> = libraries.iter().map(Vec::as_slice).collect();
    let path = frozen.scratch_path();
    let save = |store: &Store, format| {
        let failed = |error| RdbError::Io { offset: 0, error };
        let mut options = File::options();
        let mut file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(&path)
            .map_err(failed)?;
        let options = SaveOptions { format, keeps_module_values: true, ..SaveOptions::default() };
        host.wait(rdb::save(store, &libraries, &mut file, options, &mut |_| {}))?;
        Ok(file)
    };
    let saved = match save(&store, Format::Common) {
        Err(RdbError::Unsupported(keys))
            if keys.listed.iter().any(|key| key.reason == SkipReason::FieldExpiries) =>
        {
            tracing::warn!(
                "fields of hashes expire, so the file is an RDB 12, which Valkey refuses"
            );
            save(&store, Format::Redis)
        }
        saved => saved,
    };
    saved.map_err(|error| -> Error { file_error(OPERATION, "the RDB file", error) })
}
