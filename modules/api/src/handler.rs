//! [`Call`]: what the handler of a command gets, and [`Handler`]: how the server keeps it.

use std::pin::Pin;

use ferrokit_protocol::{Command, Reply};
use ferrokit_redis::{Db, Refusal};

use crate::frontend::{Frontend, Gather, NoFrontend, Reach};
use crate::wait::{Wait, WaitState};

/// The outcome of a command: its reply is written, or it is refused. A refusal replaces whatever
/// the handler has written.
pub type Outcome = Result<(), Refusal>;

/// A handler that has begun.
pub type Running<'a> = Pin<Box<dyn Future<Output = Outcome> + 'a>>;

/// One call of a command.
#[non_exhaustive]
pub struct Call<'c> {
    /// The request. Argument 0 is the command's name, and the arity is checked.
    pub args: Command<'c>,
    /// The client's database, seen from within the transaction that the command runs in.
    pub db: Db<'c>,
    /// Takes exactly one reply, which may be an array. It is sent when the writes are durable.
    pub reply: &'c mut Reply,
    /// The server: permissions, parameters, and the keys of other shards.
    pub frontend: &'c dyn Frontend,
    /// Which data the call is about.
    pub reach: Reach,
    /// What [`scatter`](Self::scatter) has left for the server.
    pub gather: Option<Gather>,
    /// What a [scattered](Self::scatter) request gets behind its own arguments.
    pub further_arguments: Vec<Vec<u8>>,
    /// Whether the client can wait. It cannot within EXEC or a script, in a command that is
    /// replayed, and after the timeout of [`wait_for_keys`](Self::wait_for_keys).
    pub may_wait: bool,
    /// What [`wait_for_keys`](Self::wait_for_keys) or [`wait_for`](Self::wait_for) has left for the
    /// server.
    pub wait: Option<Box<Wait>>,
    /// What the server has left for [`take_resumed`](Self::take_resumed).
    pub resumed: Option<WaitState>,
}

impl<'c> Call<'c> {
    /// A call, as the server or a test makes it.
    pub fn new(args: Command<'c>, db: Db<'c>, reply: &'c mut Reply) -> Self {
        Self {
            args,
            db,
            reply,
            frontend: &NoFrontend,
            reach: Reach::Whole,
            gather: None,
            further_arguments: Vec::new(),
            may_wait: false,
            wait: None,
            resumed: None,
        }
    }

    /// This call, within a server.
    #[must_use]
    pub fn served_by(self, frontend: &'c dyn Frontend, reach: Reach) -> Self {
        Self { frontend, reach, ..self }
    }

    /// This call, for a client that may wait, or has waited.
    #[must_use]
    pub fn waiting(self, may_wait: bool, resumed: Option<WaitState>) -> Self {
        Self { may_wait, resumed, ..self }
    }

    /// With [`Reach::Scattered`]: has the primary of each shard run this request as a
    /// [part](Reach::Part), after the handler has returned. `gather` gets their answers, and writes
    /// the reply. If a part fails, its error is the reply.
    ///
    /// The answers to a read cover each slot once. A write reaches every shard that can be reached.
    pub fn scatter(
        &mut self,
        gather: impl AsyncFnOnce(Vec<Vec<u8>>, &mut Reply) -> Outcome + Send + 'static,
    ) {
        self.gather = Some(Box::new(move |answers, reply| Box::pin(gather(answers, reply))));
    }
}

/// The code of a command. Every async function or closure of a [`Call`] is one.
pub trait Handler: Send + Sync {
    /// Begins a call.
    fn start<'a>(&'a self, call: &'a mut Call<'_>) -> Running<'a>;
}

impl<F: AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync> Handler for F {
    fn start<'a>(&'a self, call: &'a mut Call<'_>) -> Running<'a> {
        Box::pin(self(call))
    }
}
