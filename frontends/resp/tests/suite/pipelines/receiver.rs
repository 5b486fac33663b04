//! [`Receiver`]: a webhook. It refuses a batch with the word `poison` by 422, and one with `crash` by 500.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use ferrokit_engine::Env;
use serde_json::Value;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) requests: Vec<Request>,
    /// The statuses of the next answers.
    pub(crate) statuses: VecDeque<u16>,
}

pub(crate) struct Request {
    pub(crate) target: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) messages: Vec<Value>,
    pub(crate) status: u16,
}

pub(crate) struct Receiver {
    port: u16,
    state: Arc<Mutex<State>>,
}

impl Receiver {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver = Self { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        let state = Arc::clone(&receiver.state);
        let body = move || listener.incoming().flatten().for_each(|it| _ = serve(&it, &state));
        Env::system().spawner.spawn("receiver", Box::new(body)).unwrap();
        receiver
    }

    /// The declaration of the sink `hook`. `rest` follows the path.
    pub(crate) fn declaration(&self, rest: &str) -> String {
        format!("hook=webhook:http://127.0.0.1:{}/events{rest}", self.port)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// The field `n` of each message that it has accepted.
    pub(crate) fn accepted(&self) -> Vec<String> {
        let state = self.state();
        let messages =
            state.requests.iter().filter(|it| it.status == 200).flat_map(|it| &it.messages);
        messages.map(|message| message["fields"]["n"].as_str().unwrap().to_owned()).collect()
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Option<()> {
    let mut input = BufReader::new(stream);
    let mut lines = input.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty());
    let target = lines.next()?.split(' ').nth(1)?.to_owned();
    let header = |line: String| line.split_once(": ").map(|(name, it)| (name.into(), it.into()));
    let headers: BTreeMap<String, String> = lines.filter_map(header).collect();
    let mut body = String::new();
    input.take(headers.get("content-length")?.parse().ok()?).read_to_string(&mut body).ok()?;
    let messages = serde_json::from_str(&body).ok()?;
    let mut state = state.lock().unwrap();
    let status = match state.statuses.pop_front() {
        Some(status) => status,
        None if body.contains("poison") => 422,
        None if body.contains("crash") => 500,
        None => 200,
    };
    state.requests.push(Request { target, headers, messages, status });
    drop(state);
    let rest = "location: /elsewhere\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    let second =
        "date: Mon, 04 Jan 2021 12:00:00 GMT\r\nretry-after: Mon, 04 Jan 2021 12:00:01 GMT\r\n";
    let advice = if status == 429 { second } else { "" };
    stream.write_all(format!("HTTP/1.1 {status} -\r\n{advice}{rest}").as_bytes()).ok()
}
