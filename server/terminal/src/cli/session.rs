//! [`Session`]: runs commands, and carries their state from one connection to the next.
//!
//! A new connection gets the user, the protocol and the database of the old one. A command is never
//! sent twice because of a lost connection, since the server may have run it.

use super::command::{Command, is_word};
use super::printer::Printer;
use crate::client::{Connection, Interrupt, Login, Redirect, Target, Value};
use crate::error::{Error, Result};

const REDIRECTS_MAX: usize = 16;
const REPLY_BYTES_MAX: usize = u32::MAX as usize;
const DOCS_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Answered,
    /// The reply was an error.
    Refused,
}

pub(super) struct Session {
    target: Target,
    connection: Option<Connection>,
    interrupt: Interrupt,
    printer: Printer,
    follows_redirects: bool,
    /// From `MULTI` to its end.
    transaction: Option<Transaction>,
    is_watching: bool,
}

#[derive(Default)]
struct Transaction {
    queued: usize,
    /// The queued `SELECT`s: where their replies will be, and their databases.
    selects: Vec<(usize, Option<u32>)>,
}

impl Session {
    pub(super) fn open(
        target: Target,
        interrupt: Interrupt,
        printer: Printer,
        follows_redirects: bool,
    ) -> Result<Self> {
        let mut session = Self {
            target,
            connection: None,
            interrupt,
            printer,
            follows_redirects,
            transaction: None,
            is_watching: false,
        };
        session.connection()?;
        Ok(session)
    }

    /// Such as `127.0.0.1:6379[2](TX)> `.
    pub(super) fn prompt(&self) -> String {
        let database = self.target.database.filter(|it| *it != 0);
        let database = database.map(|it| format!("[{it}]")).unwrap_or_default();
        let transaction = if self.transaction.is_some() { "(TX)" } else { "" };
        format!("{}{database}{transaction}> ", self.target.address)
    }

    /// Sends a command, and prints all that it brings.
    pub(super) fn execute(&mut self, command: &Command) -> Result<Outcome> {
        if !command.is_supported() {
            return Err(Error::usage(
                "cli needs a reply to each command, and does not send this one",
            ));
        }
        self.catch_up().and_then(|()| self.exchange(command)).map_err(|error| {
            let was_bound = self.is_bound_to_connection();
            self.disconnect();
            match error {
                Error::Connection(_) | Error::Interrupted if was_bound => {
                    Error::Connection(format!("{error}; the transaction is lost"))
                }
                error => error,
            }
        })
    }

    /// The reply of `COMMAND DOCS`, if the server gives it in time.
    pub(super) fn command_docs(&mut self) -> Option<Value> {
        let connection = self.connection.as_mut().filter(|_| self.transaction.is_none())?;
        connection.limit(Some(self.target.timeout), DOCS_BYTES_MAX);
        let docs = connection.send(&["COMMAND", "DOCS"]).and_then(|()| self.next_reply());
        match (&docs, &mut self.connection) {
            (Ok(_), Some(connection)) => connection.limit(None, REPLY_BYTES_MAX),
            _ => self.disconnect(),
        }
        docs.ok()
    }

    fn connection(&mut self) -> Result<&mut Connection> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let mut connection = Connection::open(&self.target, &self.interrupt)?;
                // A command may block for as long as it likes.
                connection.limit(None, REPLY_BYTES_MAX);
                connection
            }
        };
        Ok(self.connection.insert(connection))
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.transaction = None;
        self.is_watching = false;
    }

    /// Whether the next command would mean something else on another connection.
    fn is_bound_to_connection(&self) -> bool {
        self.transaction.is_some() || self.is_watching
    }

    /// Prints what the server has sent since the last reply, and notices if it has gone meanwhile.
    fn catch_up(&mut self) -> Result<()> {
        while let Some(connection) = &mut self.connection {
            match connection.has_input() {
                Ok(false) => break,
                Ok(true) => self.printer.reply(&connection.receive()?)?,
                Err(error) if self.is_bound_to_connection() => return Err(error),
                Err(_) => self.disconnect(),
            }
        }
        Ok(())
    }

    fn exchange(&mut self, command: &Command) -> Result<Outcome> {
        let mut reply = self.ask(command)?;
        for _ in 0..REDIRECTS_MAX {
            let may_follow = self.follows_redirects && !self.is_bound_to_connection();
            let redirect = reply.as_ref().and_then(|it| Redirect::parse(it, &self.target.address));
            let Some(redirect) = redirect.filter(|_| may_follow) else { break };
            self.follow(redirect)?;
            reply = self.ask(command)?;
        }
        let Some(reply) = reply else { return Ok(Outcome::Answered) };
        match command.has_text_reply() {
            true => self.printer.text(&reply)?,
            false => self.printer.reply(&reply)?,
        }
        let was_queued = self.note(command, &reply);
        if reply.error().is_some() {
            return Ok(Outcome::Refused);
        }
        if !was_queued {
            self.print_further_replies(command)?;
        }
        // A command of a transaction can fail alone.
        let has_failed = command.is("exec") && reply.items().iter().any(|it| it.error().is_some());
        Ok(if has_failed { Outcome::Refused } else { Outcome::Answered })
    }

    /// The first reply. `None` if the server has obeyed `SHUTDOWN`, which has none.
    fn ask(&mut self, command: &Command) -> Result<Option<Value>> {
        self.connection()?.send(command.words())?;
        // In RESP3, their replies are pushes.
        if command.subscribes() || command.unsubscribes() {
            return self.connection()?.receive().map(Some);
        }
        match self.next_reply() {
            Err(Error::Connection(_)) if command.is("shutdown") => {
                self.disconnect();
                Ok(None)
            }
            reply => reply.map(Some),
        }
    }

    /// Prints the pushes that come before it.
    fn next_reply(&mut self) -> Result<Value> {
        loop {
            match self.connection()?.receive()? {
                push @ Value::Push(_) => self.printer.reply(&push)?,
                reply => return Ok(reply),
            }
        }
    }

    /// If the other server cannot be reached, the session stays with the present one.
    fn follow(&mut self, Redirect { slot, address, is_ask }: Redirect) -> Result<()> {
        self.printer.remark(format_args!("-> Redirected to slot [{slot}] located at {address}"));
        self.disconnect();
        let present = std::mem::replace(&mut self.target.address, address);
        if let Err(error) = self.connection() {
            self.target.address = present;
            return Err(error);
        }
        if is_ask {
            // If this is refused, the command gets the next redirect.
            self.connection()?.ask(&["ASKING"])?;
        }
        Ok(())
    }

    fn print_further_replies(&mut self, command: &Command) -> Result<()> {
        let count = if command.subscribes() || command.is("monitor") {
            self.printer.remark("Reading messages... (press Ctrl-C to stop)");
            usize::MAX
        } else if command.unsubscribes() {
            command.arguments().len().saturating_sub(1)
        } else {
            0
        };
        for _ in 0..count {
            let message = self.connection()?.receive()?;
            self.printer.reply(&message)?;
        }
        Ok(())
    }

    /// Records what a command has changed. Returns whether it was only queued.
    fn note(&mut self, command: &Command, reply: &Value) -> bool {
        let database = || str::from_utf8(command.arguments().first()?).ok()?.parse().ok();
        if let Some(transaction) = &mut self.transaction
            && matches!(reply, Value::Status(status) if status == b"QUEUED")
        {
            if command.is("select") {
                transaction.selects.push((transaction.queued, database()));
            }
            transaction.queued += 1;
            return true;
        }
        // EXEC ends the transaction even if it fails.
        if command.is("exec") || command.is("discard") && reply.error().is_none() {
            self.end_transaction(reply.items());
        } else if reply.error().is_some() {
            return false;
        } else if command.is("multi") {
            self.transaction = Some(Transaction::default());
        } else if command.is("watch") || command.is("unwatch") {
            self.is_watching = command.is("watch");
        } else if command.is("select") {
            self.target.database = database();
        } else if command.is("auth") {
            self.note_login(command.arguments());
        } else if command.is("hello") {
            self.note_hello(command.arguments());
        } else if command.is("reset") {
            self.end_transaction(&[]);
            self.is_watching = false;
            self.target.login = None;
            self.target.database = None;
            self.target.is_resp3 = false;
        }
        false
    }

    fn end_transaction(&mut self, replies: &[Value]) {
        let Some(transaction) = self.transaction.take() else { return };
        self.is_watching = false;
        for (position, database) in transaction.selects {
            if replies.get(position).is_some_and(|reply| reply.error().is_none()) {
                self.target.database = database;
            }
        }
    }

    fn note_login(&mut self, arguments: &[Vec<u8>]) {
        if let Some((password, user)) = arguments.split_last() {
            let login = Login { user: user.first().cloned(), password: password.clone() };
            self.target.login = Some(login);
        }
    }

    fn note_hello(&mut self, arguments: &[Vec<u8>]) {
        let Some((version, mut options)) = arguments.split_first() else { return };
        self.target.is_resp3 = version == b"3";
        while let [name, rest @ ..] = options {
            let is_login = is_word(name, "auth");
            let Some((values, rest)) = rest.split_at_checked(if is_login { 2 } else { 1 }) else {
                break;
            };
            if is_login {
                self.note_login(values);
            }
            options = rest;
        }
    }
}
