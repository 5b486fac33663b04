//! MIGRATE: sends keys to another server as RESTORE, and deletes each once that has answered OK.
//!
//! The keys are locked until the command ends. The worker serves its other clients meanwhile.

use std::io::ErrorKind;
use std::ops::Range;
use std::time::Duration;

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::dump::{self, Dialect, DumpError};
use ferrokit_redis::{Db, Refusal, Result};
use ferrokit_redis_client::{Login, Requests, push_request};
use ferrokit_work::{Purpose, Reservation};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::network::outbound::{Destination, IdleLinks, Link};

pub(super) fn declare(commands: &mut Commands) {
    commands
        .group("generic", Categories::KEYSPACE | Categories::DANGEROUS)
        .treated(Treatment::CONNECTS)
        .command("migrate", AtLeast(6), migrate)
        // A script must not send keys, meet a locked key, and start over. So it locks all keys.
        .flags(Flags::WRITE | Flags::UNDECLARED_KEYS)
        .keys(Keys::at(KEY, Access::TAKEN))
        .keys(Keys::unknown(Access::TAKEN).notes("all arguments behind the option `KEYS`"))
        .find_keys(|args| Options::of(args).keys.map(|index| (index, Access::TAKEN)).collect())
        .secrets(|args, index| Options::of(args).secrets.contains(&index))
        .tips(&["nondeterministic_output"])
        .summary("Moves or copies keys to another server.")
        .arguments(
            "host:string port:integer key-selector(key:key|empty-string=) destination-db:integer \
                 timeout:integer [copy=COPY@3.0.0] [replace=REPLACE@3.0.0] \
                 [authentication(auth:string=AUTH\"password\"@4.0.7|\
                 auth2=AUTH2{username:string password:string}@6.0.0)] \
                 [keys:key=KEYS#1\"key\"...@3.0.6]",
        )
        .complexity("That of DUMP and DEL here, and that of RESTORE on the other server.")
        .since("2.6.0")
        .changed("3.0.0", "`COPY` keeps the keys, and `REPLACE` allows them to exist there.")
        .changed("3.0.6", "`KEYS` names several keys.")
        .changed("4.0.7", "`AUTH` gives a password.")
        .changed("6.0.0", "`AUTH2` gives a user and a password.");
}

/// The indexes of arguments.
const KEY: usize = 3;
const DATABASE: usize = 4;
const TIMEOUT: usize = 5;
const FIRST_OPTION: usize = 6;

const DEFAULT_PATIENCE: Duration = Duration::from_secs(1);
/// Requests are sent once they are so many or so long. Their replies then fit into a socket's buffer.
const SENT_KEYS_MAX: usize = 256;
const SENT_BYTES_MAX: usize = 1 << 20;
/// A value is read, and encoded.
const COPIES_OF_DUMP: usize = 2;

const CONNECTING: Refusal = Refusal::text("IOERR error or timeout connecting to the client");
const WRITING: Refusal = Refusal::text("IOERR error or timeout writing to target instance");
const READING: Refusal = Refusal::text("IOERR error or timeout reading to target instance");
const KEY_BESIDE_KEYS: Refusal = Refusal::text(
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
);

/// The options of a request. ACL and the logs also need those of a faulty one.
struct Options {
    copies: bool,
    replaces: bool,
    /// The indexes of the arguments of the last AUTH or AUTH2.
    login: Range<usize>,
    /// From the first login to the last.
    secrets: Range<usize>,
    keys: Range<usize>,
    fault: Option<Refusal>,
}

impl Options {
    fn of(args: Command<'_>) -> Self {
        let mut options = Self {
            copies: false,
            replaces: false,
            login: 0..0,
            secrets: 0..0,
            keys: KEY..KEY + 1,
            fault: None,
        };
        let mut next = FIRST_OPTION;
        while next < args.len() {
            let is = |word| args.is(next, word);
            let login_words = usize::from(is("auth")) + 2 * usize::from(is("auth2"));
            if is("keys") {
                let has_key = !args.at(KEY).is_empty();
                options.keys = if has_key { 0..0 } else { next + 1..args.len() };
                options.fault = options.fault.or(has_key.then_some(KEY_BESIDE_KEYS));
                break;
            } else if is("copy") {
                options.copies = true;
            } else if is("replace") {
                options.replaces = true;
            } else if login_words == 0 || next + login_words >= args.len() {
                options.fault.get_or_insert(Refusal::SYNTAX);
            }
            next += 1;
            if login_words > 0 {
                options.login = next..next + login_words;
                let first = if options.secrets.is_empty() { next } else { options.secrets.start };
                next += login_words;
                options.secrets = first..next;
            }
        }
        options
    }
}

async fn migrate(cx: &mut Context<'_>) -> Outcome {
    let args = cx.args;
    let options = Options::of(args);
    if let Some(fault) = options.fault {
        return Err(fault);
    }
    let millis = u64::try_from(args.integer(TIMEOUT)?).ok().filter(|millis| *millis > 0);
    args.integer(DATABASE)?;
    let keys: Vec<&[u8]> = options.keys.map(|index| args.at(index)).collect();
    let mut scope = cx.db.begin(cx.db.key_set(keys.iter().copied())).await;
    if !options.copies {
        keys.iter().try_for_each(|key| cx.services.store().check_no_feed(cx.db.keyspace(), key))?;
    }
    let mut transfer = Transfer {
        db: cx.db.within(&mut scope),
        args,
        idle_links: &cx.services.idle_links,
        destination: Destination {
            host: String::from_utf8_lossy(args.at(1)).into_owned(),
            // No server listens on port 0.
            port: args.integer(2).ok().and_then(|port| port.try_into().ok()).unwrap_or(0),
            login: (!options.login.is_empty()).then(|| Login {
                user: (options.login.len() == 2).then(|| args.at(options.login.start).to_vec()),
                password: args.at(options.login.end - 1).to_vec(),
            }),
        },
        patience: millis.map_or(DEFAULT_PATIENCE, Duration::from_millis),
        replaces: options.replaces,
        link: None,
        accepted: Vec::new(),
        first_refusal: None,
    };
    let sent = transfer.send_all(&keys).await;
    let Transfer { mut db, accepted, first_refusal, .. } = transfer;
    // Also after a failure: the other server has these keys.
    if !options.copies && !accepted.is_empty() {
        db.delete(&accepted).await?;
    }
    cx.db.commit(scope).await?;
    first_refusal.map_or(sent, Err)?;
    if accepted.is_empty() {
        cx.reply.status("NOKEY");
    } else {
        cx.reply.ok();
    }
    Ok(())
}

/// The sending of locked keys.
struct Transfer<'t, 'a> {
    db: Db<'t>,
    args: Command<'a>,
    idle_links: &'t IdleLinks,
    destination: Destination,
    patience: Duration,
    replaces: bool,
    /// It is opened for the first key that exists.
    link: Option<Link>,
    /// The keys that the other server has stored.
    accepted: Vec<&'a [u8]>,
    /// Its first error reply.
    first_refusal: Option<Refusal>,
}

impl<'a> Transfer<'_, 'a> {
    async fn send_all(&mut self, keys: &[&'a [u8]]) -> Result<()> {
        // Redis and Valkey each read only their own payload of a hash with field expiries.
        let unread = self.send_as(Dialect::Redis, keys).await?;
        self.send_as(Dialect::Valkey, &unread).await?;
        if let Some(link) = self.link.take() {
            self.idle_links.keep(self.destination.clone(), link);
        }
        Ok(())
    }

    /// Returns the keys that are worth another try in the dialect of Valkey.
    async fn send_as(&mut self, dialect: Dialect, keys: &[&'a [u8]]) -> Result<Vec<&'a [u8]>> {
        let mut unread = Vec::new();
        let mut keys = keys.iter().copied().peekable();
        while keys.peek().is_some() {
            let mut requests = Vec::new();
            let mut sent = Vec::new();
            let mut memory = Reservation::default();
            while sent.len() < SENT_KEYS_MAX
                && requests.len() < SENT_BYTES_MAX
                && let Some(key) = keys.next()
            {
                if let Some(version) =
                    self.push_restore(&mut requests, &mut memory, key, dialect).await?
                {
                    sent.push((key, dialect == Dialect::Redis && version != dump::VERSION));
                }
            }
            if sent.is_empty() {
                continue;
            }
            let mut link = match self.link.take() {
                Some(link) => link,
                None => self.open_link().await?,
            };
            link.send(&requests).await.map_err(|_| WRITING)?;
            for (key, has_other_form) in sent {
                match link.receive_refusal().await.map_err(|_| READING)?.as_deref() {
                    None => self.accepted.push(key),
                    Some(text) if has_other_form && is_about_payload(text) => unread.push(key),
                    Some(text) => _ = self.first_refusal.get_or_insert_with(|| refusal_of(text)),
                }
            }
            self.link = Some(link);
        }
        Ok(unread)
    }

    /// Appends the RESTORE of a key, and returns the version of its payload. `None` if it is absent.
    async fn push_restore(
        &mut self,
        requests: &mut Vec<u8>,
        memory: &mut Reservation,
        key: &[u8],
        dialect: Dialect,
    ) -> Result<Option<u16>> {
        let Some(info) = self.db.key_info(key).await? else { return Ok(None) };
        // MIGRATE cannot be stopped, so the dump would overdraw. It must find its room beforehand.
        let request_bytes = requests.len() + info.value_bytes;
        memory.try_cover(Purpose::Values, request_bytes + COPIES_OF_DUMP * info.value_bytes)?;
        memory.shrink_to(request_bytes);
        let Some(payload) = self.db.dump_for(key, dialect).await? else { return Ok(None) };
        let now = self.db.now();
        let millis = info.expire_at.map_or(0, |at| at.0.saturating_sub(now.0).max(1)).to_string();
        let mut words = vec![b"RESTORE", key, millis.as_bytes(), &payload];
        words.extend(self.replaces.then_some(b"REPLACE".as_slice()));
        push_request(requests, &words);
        Ok(dump::version_of(&payload))
    }

    /// Returns a link that is logged in and has its database. No key is sent before that is known.
    async fn open_link(&self) -> Result<Link> {
        if let Some(mut link) = self.idle_links.take(&self.destination, self.patience) {
            match self.greet(&mut link).await {
                Ok(answer) => return answer.map(|()| link),
                Err(error) if error.kind() == ErrorKind::TimedOut => return Err(READING),
                // The other server has closed it while it was idle.
                Err(_) => {}
            }
        }
        let connected = Link::connect(&self.destination, self.patience).await;
        let mut link = connected.map_err(|_| CONNECTING)?;
        self.greet(&mut link).await.map_err(|_| READING)?.map(|()| link)
    }

    /// The inner error is one that the other server has answered.
    async fn greet(&self, link: &mut Link) -> std::io::Result<Result<()>> {
        let mut requests = Requests::default();
        if let Some(login) = &self.destination.login {
            requests.add(&login.words());
        }
        requests.add(&[b"SELECT", self.args.at(DATABASE)]);
        link.send(&requests.bytes).await?;
        for _ in 0..requests.count {
            if let Some(text) = link.receive_refusal().await? {
                return Ok(Err(refusal_of(&text)));
            }
        }
        Ok(Ok(()))
    }
}

fn is_about_payload(error: &[u8]) -> bool {
    let is = |known: DumpError| error.starts_with(known.text().as_bytes());
    is(DumpError::VersionOrChecksum) || is(DumpError::Format)
}

fn refusal_of(error: &[u8]) -> Refusal {
    let text = String::from_utf8_lossy(error).replace(char::is_control, " ");
    Refusal::Text(format!("ERR Target instance replied with error: {text}").into())
}
