//! Starts the studio, and gives it connections to this server.

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

use ferrokit_engine::Result;
use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::clients::client::Endpoints;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::seams::Feature;
use ferrokit_server_core::system::lock;
use ferrokit_studio::{Backend, Options, Studio};

use crate::parameters::studio::StudioSettings;

#[derive(Default)]
pub(super) struct StudioFeature(Mutex<Option<Studio>>);

impl StudioFeature {
    pub(super) fn url(&self) -> Option<String> {
        lock(&self.0).as_ref().map(|studio| studio.url().to_owned())
    }
}

impl Feature for StudioFeature {
    fn listen(&self, server: &Arc<Services>) -> Result<()> {
        *lock(&self.0) = start(server)?;
        Ok(())
    }

    fn stop(&self) {
        *lock(&self.0) = None;
    }
}

/// `None` without a `studio-addr`.
fn start(services: &Arc<Services>) -> Result<Option<Studio>> {
    let settings = &services.settings;
    let Ok(address) = settings.studio().addr.to_text().parse() else { return Ok(None) };
    let mut options = Options::new(address);
    options.hosts.clone_from(&settings.studio().hosts.get().0);
    let backend = Arc::new(ThisServer(Arc::clone(services)));
    let studio = Studio::start(options, backend, &services.host.env)?;
    tracing::info!(url = studio.url(), "the studio is served");
    Ok(Some(studio))
}

struct ThisServer(Arc<Services>);

impl Backend for ThisServer {
    fn connect(&self, ends: ferrokit_studio::Endpoints) -> io::Result<UnixStream> {
        let (of_studio, of_worker) = UnixStream::pair()?;
        of_worker.set_nonblocking(true)?;
        let ends = Endpoints {
            peer: Address::Tcp(ends.peer),
            local: Address::Tcp(ends.local),
            descriptor: of_worker.as_raw_fd(),
            is_of_studio: true,
        };
        self.0.listening.inner.add(of_worker, ends);
        Ok(of_studio)
    }

    fn takes_any_password(&self, user: &[u8]) -> bool {
        let user = self.0.access.users.get(user);
        user.is_some_and(|user| user.permissions().is_open())
    }

    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.0.listening.tls.current().filter(|_| self.0.settings.studio_tls.get())
    }
}
