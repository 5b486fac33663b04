//! [`Endpoint`]: a stand-in for OpenAI's API. A vector counts the cats, dogs and birds of its text.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use ferrokit_engine::Env;
use serde_json::{Value, json};

use crate::support::until;

#[derive(Default)]
pub(crate) struct State {
    /// The texts of each request.
    pub(crate) requests: Vec<Vec<String>>,
    pub(crate) authorization: String,
    /// The lines before the body of the last request, and that body.
    pub(crate) last: (Vec<String>, Value),
    /// The status, the headers and the body of the next answers.
    pub(crate) answers: VecDeque<(u16, &'static str, &'static str)>,
    pub(crate) is_stalled: bool,
}

pub(crate) struct Endpoint {
    port: u16,
    state: Arc<Mutex<State>>,
}

impl Endpoint {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = Self { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        let state = Arc::clone(&endpoint.state);
        spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                spawn(move || _ = serve(&stream, &state));
            }
        });
        endpoint
    }

    /// The declaration of the embedder `pets`.
    pub(crate) fn declaration(&self, options: &str) -> String {
        format!("pets=openai:http://127.0.0.1:{}/v1?{options}", self.port)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// All texts since the last call, sorted.
    pub(crate) fn take_texts(&self) -> Vec<String> {
        let mut texts = std::mem::take(&mut self.state().requests).concat();
        texts.sort();
        texts
    }
}

fn spawn(body: impl FnOnce() + Send + 'static) {
    Env::system().spawner.spawn("endpoint", Box::new(body)).unwrap();
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Option<()> {
    let mut input = BufReader::new(stream);
    let lines = input.by_ref().lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    assert_eq!(head.first()?.split([' ', '?']).nth(1)?, "/v1/embeddings");
    let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
    let body = input.take(header("content-length: ")?.parse().ok()?);
    let request: Value = serde_json::from_reader(body).ok()?;
    let texts: Vec<String> = serde_json::from_value(request["input"].clone()).ok()?;
    let mut known = state.lock().unwrap();
    known.authorization = header("authorization: ").unwrap_or_default().to_owned();
    known.last = (head, request);
    known.requests.push(texts.clone());
    let answer = known.answers.pop_front();
    drop(known);
    until("the endpoint goes on", || !state.lock().unwrap().is_stalled);
    let (status, headers, body) = match answer {
        Some((status, headers, body)) => (status, headers, body.to_owned()),
        None if texts.iter().any(|text| text.contains("poison")) => {
            (400, "", json!({ "error": { "message": "it is poisonous" } }).to_string())
        }
        None if texts.iter().any(|text| text.contains("whale")) => (500, "", "too large".into()),
        None => (200, "", vectors_of(&texts).to_string()),
    };
    let length = body.len();
    let head = format!("HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {length}\r\n");
    stream.write_all(format!("{head}{headers}\r\n{body}").as_bytes()).ok()
}

/// The last one comes first.
fn vectors_of(texts: &[String]) -> Value {
    let entry = |(index, text): (usize, &String)| {
        let counts = ["cat", "dog", "bird"].map(|pet| text.matches(pet).count() as f32 + 0.1);
        json!({ "index": index, "embedding": counts })
    };
    json!({ "data": Vec::from_iter(texts.iter().enumerate().rev().map(entry)) })
}
