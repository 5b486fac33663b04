//! [`InfoFields`]: sections of INFO for the server's own use, so that metrics and INFO agree.

use std::sync::Arc;

use ferrokit_protocol::{OwnedCommand, Protocol, Reply};
use ferrokit_redis::{ClientId, Tally};

use crate::clients::client::{Client, Endpoints};
use crate::commands::context::{Context, Origin};
use crate::commands::{Scratch, Services, Session};

/// The text of some sections.
#[derive(Default)]
pub(crate) struct InfoFields(pub(crate) String);

impl InfoFields {
    /// Runs the handler of INFO for a client that is in no table. It needs no login, and is not
    /// counted as a command.
    pub(crate) async fn read(services: &Arc<Services>, sections: &[&str]) -> Self {
        let words = ["info"].iter().chain(sections).map(|word| word.as_bytes());
        let request = OwnedCommand::from_arguments(words);
        let args = request.as_command();
        let Ok(entry) = services.registry.named_by(args) else { return Self::default() };
        let settings = Arc::clone(&services.settings);
        let client = Client::new(0, Endpoints::nowhere(), 0, settings, usize::MAX);
        let session = &mut Session::new(services, Arc::new(client), 0);
        let mut tally = Tally::default();
        let db = services.store().db(session.keyspace, ClientId(0), &mut tally);
        let reply = &mut Reply::new(Protocol::Resp2, usize::MAX);
        let scratch = &mut Scratch::default();
        let origin = Origin::Client;
        let cx =
            &mut Context { services, session, db, reply, scratch, args, entry, origin, held: None };
        match super::info(cx).await {
            Ok(()) => Self(String::from_utf8_lossy(cx.reply.unsent()).into_owned()),
            Err(_) => Self::default(),
        }
    }

    /// All names with their values. Titles and the length of the reply have no colon.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(|line| line.split_once(':'))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.iter().find_map(|(field, value)| (field == name).then_some(value))
    }
}
