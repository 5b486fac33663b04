//! The server without connections, for fuzz targets.

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_protocol::{Arguments, Parsed, Reply, parse};
use ferrokit_redis::Tally;
use ferrokit_redis::replica::Applier;
use ferrokit_server_core::clients::client::{Client, Endpoints};
use ferrokit_server_core::commands::importing::Import;
use ferrokit_server_core::commands::{self, Caller, Scratch, Services, Session, Sharing, metering};
use ferrokit_server_core::configuration::config::Config;
use ferrokit_server_core::persistence::opening;
use ferrokit_server_replication::links::append_only::{self, Replay};
use ferrokit_server_replication::state::framing::Deframer;
use ferrokit_server_replication::state::message::{
    FROM_PRIMARY_BYTES_MAX, FromPrimary, FromReplica,
};
use ferrokit_storage::sim::SimMachine;

use super::features::{self, AllFeatures};
use crate::bundled::with_bundled;

/// The longest string.
const STRING_BYTES_MAX: &str = "1mb";
/// The longest reply.
const REPLY_BYTES_MAX: usize = 64 << 20;

/// A server with one client on the memory engine, which listens nowhere.
pub struct Commands {
    services: Arc<Services>,
    session: Session,
    arguments: Arguments,
    reply: Reply,
    scratch: Scratch,
}

impl Commands {
    /// An empty server.
    ///
    /// # Errors
    /// Those of the engine's opening.
    pub fn new() -> Result<Self> {
        let host = SimMachine::new(1).host();
        let config = Config::default();
        config.settings.set("engine", opening::PLACEHOLDER_URL)?;
        config.settings.set("proto-max-bulk-len", STRING_BYTES_MAX)?;
        let services = Services::offline(&host, &config, &AllFeatures::default(), Vec::new())?;
        services.open(opening::Opening::default())?;
        let ends = Endpoints::nowhere();
        let client = Client::new(1, ends, 0, Arc::clone(&services.settings), REPLY_BYTES_MAX);
        let session = Session::new(&services, Arc::new(client), 0);
        Ok(Self {
            services,
            session,
            arguments: Arguments::new(),
            reply: Reply::default(),
            scratch: Scratch::default(),
        })
    }

    /// Imports an append-only file.
    ///
    /// # Errors
    /// Those of `ferrokit-server import`.
    pub fn replay(&mut self, mut file: &[u8]) -> Result<()> {
        let services = &self.services;
        let store = services.store();
        let import = Import { host: &services.host, store, name: "file", skips_unsupported: false };
        // Any bytes must do as a manifest, too.
        let _names = append_only::files_in_manifest(file);
        Replay::begin(services)?.file(&import, &mut file, &mut |_| {})
    }

    /// Takes the stream of a ferrokit primary, and applies its changes. Bytes without valid checksums
    /// count as one message, so that a fuzzer gets past them.
    ///
    /// # Errors
    /// Those that would end the link.
    pub fn follow(&mut self, stream: &[u8]) -> Result<()> {
        let mut deframer = Deframer::new(FROM_PRIMARY_BYTES_MAX)?;
        let mut input = stream;
        let framed = std::iter::from_fn(|| deframer.next(&mut input).ok()?);
        let host = &self.services.host;
        let persistence = &self.services.persistence;
        let store = persistence.store();
        let _applier = Applier::begin();
        host.wait(store.become_replica());
        let apply = |message: Vec<u8>| {
            let _as_an_answer = FromReplica::decode(&message);
            let applied = match FromPrimary::decode(&message)? {
                FromPrimary::Entries(puts) => host.wait(store.load_entries(puts)).map(drop),
                FromPrimary::Changes { batches, .. } => {
                    host.wait(store.apply_batches(batches, &|_| Vec::new())).map(drop)
                }
                _ => Ok(()),
            };
            applied.map_err(|refusal| refusal.into_error("replication"))
        };
        let followed = framed.chain([stream.to_vec()]).try_for_each(apply);
        host.wait(store.become_primary());
        followed
    }

    /// The names of all commands; those of subcommands with `|` in between.
    pub fn names() -> Vec<&'static str> {
        features::registry(with_bundled(Vec::new()))
            .entries()
            .iter()
            .map(|entry| entry.name)
            .collect()
    }

    /// Runs a request and returns its reply. The reply is empty if `request` is no whole request,
    /// or is delayed.
    pub fn run(&mut self, request: &[u8]) -> &[u8] {
        self.arguments.reset();
        self.reply.prepare(self.reply.protocol(), REPLY_BYTES_MAX);
        let Ok(Parsed::Request { .. }) = parse(request, &mut self.arguments) else { return &[] };
        let args = self.arguments.command(request);
        let lookup = self.services.registry.find(args);
        if args.is_empty() || commands::is_paused(&self.services, &self.session, lookup, args) {
            return &[];
        }
        let mut tally = Tally::default();
        metering::begin_batch(&self.services, &mut self.session);
        let caller = Caller {
            services: &self.services,
            session: &mut self.session,
            tally: &mut tally,
            reply: &mut self.reply,
            scratch: &mut self.scratch,
        };
        self.services.host.wait(caller.execute(lookup, args, Sharing::None));
        if !self.session.wants_reply() {
            self.reply.rewind(0);
        }
        metering::end_batch(&self.services, &mut self.session);
        self.services.clients.tracking.flush();
        if self.session.client.has_pushes() {
            self.session.client.take_pushes(&mut self.reply);
        }
        self.session.is_closing = false;
        self.reply.unsent()
    }
}
