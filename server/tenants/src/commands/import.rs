//! TENANT IMPORT: gives a tenant the data of an RDB file, while the server serves all tenants.
//!
//! In a cluster it acts on one shard.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;

use ferrokit_engine::Error;
use ferrokit_module::Arity::AtLeast;
use ferrokit_module::Outcome;
use ferrokit_protocol::Keyword;
use ferrokit_redis::rdb::Loaded;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_server_core::commands::importing::Import;
use ferrokit_server_core::persistence::file_reader::FileReader;
use ferrokit_server_core::system::pool::Lane;
use ferrokit_server_replication::state::role::{Order, Role};
use ferrokit_storage::atomic_file::join;

use super::share::Share;
use super::{Peers, WRITES, check_replicas};
use crate::importing::TenantImport;

const OPERATION: &str = "import";
/// Imports take turns in any case.
const IMPORTS: Lane = Lane::new("ferrokit-import", 4);
const READ_BYTES: usize = 256 << 10;

pub(super) fn declare(group: &mut Group<'_>, peers: &Peers) {
    group
        .command_with("tenant|import", AtLeast(4), peers, import)
        .flags(WRITES)
        .summary(
            "Creates a tenant from an RDB file in the server's directory, or replaces its data.",
        )
        .arguments("name:string file:string [replace=REPLACE] [skip=SKIPUNSUPPORTED]")
        .complexity("O(N) where N is the size of the file.");
}

async fn import(cx: &mut Context<'_>, peers: &Peers) -> Outcome {
    let args = cx.args;
    let mut job =
        TenantImport { tenant: args.at(2).to_vec(), replaces: false, skips_unsupported: false };
    for option in args.from(4) {
        match Keyword::of(option).as_slice() {
            b"replace" => job.replaces = true,
            b"skipunsupported" => job.skips_unsupported = true,
            _ => return Err(Refusal::SYNTAX),
        }
    }
    let is_plain = |name: &&str| !matches!(*name, "" | "." | "..") && !name.contains(['/', '\0']);
    let name = str::from_utf8(args.at(3)).ok().filter(is_plain).map(str::to_owned);
    let name = name.ok_or(Refusal::text("ERR name a file in the server's dir, without a path"))?;
    check_replicas(peers)?;
    let peers = peers.clone();
    let services = Arc::clone(cx.services);
    let outcome =
        cx.services.pool.spawn_blocking(IMPORTS, move |_| load(&services, &peers, &job, &name))?;
    // The import may take long, and a succession would wait for the pass.
    cx.session.routing.end();
    let outcome = outcome.await;
    cx.session.begin_routing(cx.services);
    let outcome = outcome.map_err(|_| Refusal::text("ERR the import has panicked"))?;
    let loaded = outcome.map_err(as_text)?;
    cx.db.tally().changes += loaded.keys;
    let mut counts = vec![
        ("keys", loaded.keys),
        ("expired", loaded.expired_keys),
        ("skipped", loaded.skipped.count),
        ("libraries", loaded.libraries.len() as u64),
    ];
    if cx.services.router.is_some() {
        counts.push(("elsewhere", loaded.unselected_keys));
    }
    cx.reply.map(counts.len());
    for (name, count) in counts {
        cx.reply.field(name).unsigned(count);
    }
    Ok(())
}

/// A missing or damaged file must not pass for a failure of the engine.
fn as_text(refusal: Refusal) -> Refusal {
    let Refusal::Engine(error) = refusal else { return refusal };
    Refusal::Text(format!("ERR {error}").replace(char::is_control, " ").into())
}

fn load(services: &Services, peers: &Peers, job: &TenantImport, name: &str) -> Result<Loaded> {
    let role = &peers.replication.role;
    let order = role.order();
    if order.primary.is_some() || order.failover.is_some() || order.is_standing_by {
        return Err(Refusal::text("TRYAGAIN The server changes its role"));
    }
    let file = FileReader::open(&services.host, join(&services.settings.dir.to_text(), name))?;
    let mut input = BufReader::with_capacity(READ_BYTES, WhileLeading { file, role, order });
    job.run(services, |import| {
        let share = peers.cluster.as_ref().map(|it| Share::of(&it.gate)).transpose()?;
        let keys = share.as_ref().map(Share::keys);
        let loaded =
            Import { name, ..*import }.load_selected(&mut input, keys.as_ref(), &mut |_| {})?;
        let rest = input.fill_buf().map_err(|error| Error::io(OPERATION, error))?;
        if rest.first().is_some_and(|next| b"*#".contains(next)) {
            let why = "commands follow the keys, and a tenant takes no append-only file";
            return Err(Error::unsupported(OPERATION, why));
        }
        // The first file in such a part has the keys of the default tenant.
        if rest.starts_with(b"R") {
            let why = "another file follows, as in the backup of a cluster: export one tenant";
            return Err(Error::unsupported(OPERATION, why));
        }
        if let Some(share) = share {
            share.check(import, &loaded)?;
        }
        Ok(loaded)
    })
}

/// A file that cannot be read once the server has another order, or stops.
struct WhileLeading<'r> {
    file: FileReader<'r>,
    role: &'r Role,
    order: Order,
}

impl Read for WhileLeading<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.role.is_outdated(&self.order) {
            return Err(io::Error::other("the server changes its role, or stops"));
        }
        self.file.read(buffer)
    }
}
