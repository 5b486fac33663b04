//! [`Site`]: answers the requests of browsers. `docs/design.md` lists the paths.

use std::cell::RefCell;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Clock;
use ferrokit_protocol::{Arguments, Parsed, parse};
use futures_util::stream::unfold;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::AUTHORIZATION;
use hyper::{Method, Request, StatusCode, Uri};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::analysis::{Analysis, Scope};
use crate::attempts::Attempts;
use crate::connection::{Connection, Credentials};
use crate::guard::{Guard, Reach, check_origin};
use crate::responses::{Failure, RESP, Response, TEXT, streamed, whole};
use crate::scan::Scan;
use crate::sessions::{Kept, Purpose, Session, Sessions};
use crate::{Backend, Endpoints, assets};

const LOGIN_BYTES_MAX: usize = 8 << 10;
const COMMANDS_BYTES_MAX: usize = 8 << 20;
const LOGIN_BODY_TIME: Duration = Duration::from_secs(10);
const BODY_TIME: Duration = Duration::from_secs(60);
const NAME_BYTES_MAX: usize = 64;

type Answer = Result<Response, Failure>;

pub(crate) struct Site {
    pub(crate) backend: Arc<dyn Backend>,
    guard: Guard,
    clock: Arc<dyn Clock>,
    attempts: RefCell<Attempts>,
    sessions: Sessions,
}

/// A request with a valid session.
struct Call {
    session: Rc<Session>,
    permit: OwnedSemaphorePermit,
    ends: Endpoints,
    uri: Uri,
    body: Bytes,
}

impl Site {
    pub(crate) fn new(guard: Guard, backend: Arc<dyn Backend>, clock: Arc<dyn Clock>) -> Self {
        Self { backend, guard, clock, attempts: RefCell::default(), sessions: Sessions::default() }
    }

    pub(crate) fn end_what_is_idle(&self) {
        self.sessions.end_what_is_idle(self.clock.monotonic());
    }

    pub(crate) async fn answer(&self, request: Request<Incoming>, ends: Endpoints) -> Response {
        self.route(request, ends).await.unwrap_or_else(Failure::into_response)
    }

    async fn route(&self, request: Request<Incoming>, ends: Endpoints) -> Answer {
        let (head, body) = request.into_parts();
        let reach = self.guard.check_host(&head.headers)?;
        match head.method {
            Method::GET | Method::HEAD => return assets::find(head.uri.path()).ok_or_else(unknown),
            Method::POST => check_origin(&head.headers)?,
            _ => return Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, "Use GET or POST.")),
        }
        match head.uri.path() {
            "/api/welcome" => return Ok(self.welcome(reach)),
            "/api/login" => {
                let body = read(body, LOGIN_BYTES_MAX, LOGIN_BODY_TIME).await?;
                return self.log_in(&body, ends, reach).await;
            }
            _ => {}
        }
        let authorization = head.headers.get(AUTHORIZATION);
        let token = authorization.and_then(|it| it.as_bytes().strip_prefix(b"Bearer "));
        let session = self.sessions.find(token.unwrap_or_default(), self.clock.monotonic())?;
        let permit = session.admit()?;
        let body = read(body, COMMANDS_BYTES_MAX, BODY_TIME).await?;
        let call = Call { session: Rc::clone(&session), permit, ends, uri: head.uri, body };
        let answer = session.while_it_lasts(self.serve(call)).await;
        answer.unwrap_or_else(|| Err(Failure::logged_out()))
    }

    /// Tells the page whether it can skip the login, without an attempt that would be audited.
    fn welcome(&self, reach: Reach) -> Response {
        let is_open = reach == Reach::ThisMachine && self.backend.takes_any_password(b"default");
        whole(TEXT, if is_open { "open" } else { "closed" })
    }

    async fn log_in(&self, body: &[u8], ends: Endpoints, reach: Reach) -> Answer {
        let [user, password] = words_of(body).ok_or_else(|| Failure::malformed("login"))?;
        let peer = ends.peer.ip();
        self.attempts.borrow_mut().begin(peer, self.clock.monotonic()).map_err(|wait| {
            let text = format!("Too many failed logins. Try again in {} s.", wait.as_secs() + 1);
            Failure::new(StatusCode::TOO_MANY_REQUESTS, text)
        })?;
        if reach == Reach::Anywhere && self.backend.takes_any_password(&user) {
            let why = "A user without a password can log in only on the server's own machine.";
            return Err(Failure::new(StatusCode::FORBIDDEN, why));
        }
        let credentials = Credentials { user, password };
        Connection::open(&*self.backend, ends, &credentials, 0).await?;
        self.attempts.borrow_mut().succeed(peer);
        Ok(whole(TEXT, self.sessions.begin(credentials, self.clock.monotonic())?))
    }

    async fn serve(&self, call: Call) -> Answer {
        let session = &call.session;
        match call.uri.path() {
            "/api/commands" => return self.run_commands(&call).await,
            "/api/scan" => return self.scan(&call).await,
            "/api/stream" => return self.stream(call).await,
            "/api/logout" => session.end(),
            "/api/analysis" => {}
            "/api/analysis/start" => {
                let [pattern] =
                    words_of(&call.body).ok_or_else(|| Failure::malformed("pattern"))?;
                let scope = Scope { database: call.parameter("db")?.unwrap_or(0), pattern };
                let connection = self.connect(&call).await?;
                let analysis = Analysis::start(connection, scope, Arc::clone(&self.clock));
                session.analysis.replace(Some(analysis));
            }
            "/api/analysis/cancel" => session.analysis.borrow().iter().for_each(Analysis::cancel),
            _ => return Err(unknown()),
        }
        let report = session.analysis.borrow().as_ref().map(Analysis::report);
        Ok(whole(RESP, report.unwrap_or_else(|| b"_\r\n".to_vec())))
    }

    async fn connect(&self, call: &Call) -> Result<Connection, Failure> {
        let database = call.parameter("db")?.unwrap_or(0);
        let credentials = &call.session.credentials;
        match Connection::open(&*self.backend, call.ends, credentials, database).await {
            Err(failure) if failure.status == StatusCode::UNAUTHORIZED => {
                call.session.end();
                Err(Failure::logged_out())
            }
            opened => opened,
        }
    }

    async fn take_connection(&self, call: &Call) -> Result<Kept, Failure> {
        let name = call.parameter("connection")?.unwrap_or_default();
        let purpose = Purpose { name, database: call.parameter("db")?.unwrap_or(0) };
        let kept = call.session.take(&purpose);
        // The rest of a transaction must not run outside it.
        if let Some(serial) = call.parameter::<u64>("serial")?
            && kept.as_ref().is_none_or(|kept| kept.serial != serial)
        {
            let why = "The connection was closed, so nothing has run.";
            return Err(Failure::new(StatusCode::CONFLICT, why));
        }
        match kept {
            Some(kept) => Ok(kept),
            None => Ok(call.session.adopt(self.connect(call).await?, purpose)),
        }
    }

    async fn run_commands(&self, call: &Call) -> Answer {
        let count = count_commands(&call.body)?;
        let mut kept = self.take_connection(call).await?;
        let mut response = whole(RESP, kept.connection.exchange(&call.body, count).await?);
        response.headers_mut().insert("ferrokit-serial", kept.serial.into());
        call.session.keep(kept, self.clock.monotonic());
        Ok(response)
    }

    async fn scan(&self, call: &Call) -> Answer {
        let words = all_words_of(&call.body).filter(|words| !words.is_empty());
        let scan = Scan {
            words: words.ok_or_else(|| Failure::malformed("command"))?,
            cursor_index: call.parameter("cursor")?.unwrap_or(1),
            wanted: call.parameter("wanted")?.unwrap_or(0),
            time: Duration::from_millis(call.parameter("ms")?.unwrap_or(0)),
        };
        let mut kept = self.take_connection(call).await?;
        let page = scan.run(&mut kept.connection, &*self.clock).await?;
        if page.is_connection_usable {
            call.session.keep(kept, self.clock.monotonic());
        }
        Ok(whole(RESP, page.replies))
    }

    /// For SUBSCRIBE and MONITOR. A browser that reads slowly meets the server's output limits.
    async fn stream(&self, call: Call) -> Answer {
        count_commands(&call.body)?;
        let mut connection = self.connect(&call).await?;
        connection.send(&call.body).await?;
        let state = (connection, call.session, call.permit);
        Ok(streamed(unfold(state, |(mut connection, session, permit)| async move {
            let bytes = session.while_it_lasts(connection.receive()).await??;
            Some((bytes.into(), (connection, session, permit)))
        })))
    }
}

impl Call {
    fn parameter<T: FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        let mut pairs = self.uri.query().unwrap_or_default().split('&');
        let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        let parse = |value: &str| value.parse().ok().filter(|_| value.len() <= NAME_BYTES_MAX);
        value.map(|value| parse(value).ok_or_else(|| Failure::malformed(name))).transpose()
    }
}

fn unknown() -> Failure {
    Failure::new(StatusCode::NOT_FOUND, "The studio has no such path.")
}

async fn read(body: Incoming, bytes_max: usize, time_max: Duration) -> Result<Bytes, Failure> {
    let too_long = || {
        let text = format!("The request has more than {} KiB.", bytes_max >> 10);
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    };
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_long());
    }
    match timeout(time_max, Limited::new(body, bytes_max).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_long()),
        Ok(Err(_)) => Err(Failure::malformed("body")),
        Err(_) => Err(Failure::new(StatusCode::REQUEST_TIMEOUT, "The request has taken too long.")),
    }
}

/// The strings of a body that is one array.
fn all_words_of(body: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut arguments = Arguments::new();
    (parse(body, &mut arguments).ok()? == Parsed::Request { len: body.len() }).then_some(())?;
    Some(arguments.command(body).from(0).map(<[u8]>::to_vec).collect())
}

fn words_of<const COUNT: usize>(body: &[u8]) -> Option<[Vec<u8>; COUNT]> {
    all_words_of(body)?.try_into().ok()
}

/// Each must be whole and have a reply, or the replies would never end.
fn count_commands(mut body: &[u8]) -> Result<usize, Failure> {
    let mut arguments = Arguments::new();
    let mut count = 0;
    while !body.is_empty() {
        arguments.reset();
        let rest = match parse(body, &mut arguments) {
            Ok(Parsed::Request { len }) if !arguments.command(body).is_empty() => body.get(len..),
            _ => None,
        };
        body = rest.ok_or_else(|| Failure::malformed("command"))?;
        count += 1;
    }
    Ok(count)
}
