//! [`Collector`] takes OTLP over HTTP on the loopback address. It reads protobuf by the numbers of
//! the fields in OTLP's `trace.proto`, so it shares no code with the exporter.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use ferrokit_engine::Env;

#[derive(Clone)]
pub(super) struct Post {
    /// In lower case.
    pub(super) head: String,
    pub(super) body: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Span {
    pub(super) name: String,
    pub(super) kind: u64,
    pub(super) unix_nanos: std::ops::Range<u64>,
    /// With those of the resource.
    pub(super) attributes: BTreeMap<String, String>,
    pub(super) has_failed: bool,
}

pub(super) struct Collector {
    pub(super) url: String,
    posts: Arc<Mutex<Vec<Post>>>,
}

impl Collector {
    pub(super) fn start() -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    pub(super) fn on(listener: TcpListener) -> Self {
        let url = format!("http://{}", listener.local_addr().unwrap());
        let posts = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&posts);
        let body = move || listener.incoming().for_each(|it| serve(it.unwrap(), &received));
        Env::system().spawner.spawn("collector", Box::new(body)).unwrap();
        Self { url, posts }
    }

    pub(super) fn posts(&self) -> Vec<Post> {
        self.posts.lock().unwrap().clone()
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for post in self.posts() {
            for of_resource in fields(&post.body, 1) {
                let resource = attributes(fields(of_resource, 1)[0], 1);
                let messages = fields(of_resource, 2).into_iter().flat_map(|it| fields(it, 2));
                spans.extend(messages.map(|message| span(message, &resource)));
            }
        }
        spans
    }
}

fn serve(stream: TcpStream, posts: &Mutex<Vec<Post>>) {
    let mut reader = BufReader::new(&stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if reader.read_line(&mut head).unwrap_or(0) == 0 {
                return;
            }
        }
        head.make_ascii_lowercase();
        let len = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; len.parse().unwrap()];
        reader.read_exact(&mut body).unwrap();
        posts.lock().unwrap().push(Post { head, body });
        let _ = (&stream).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    }
}

fn span(message: &[u8], resource: &BTreeMap<String, String>) -> Span {
    let time = |number| u64::from_le_bytes(fields(message, number)[0].try_into().unwrap());
    let mut attributes = attributes(message, 9);
    attributes.extend(resource.clone());
    Span {
        name: text(fields(message, 5)[0]),
        kind: varint(&mut fields(message, 6)[0]),
        unix_nanos: time(7)..time(8),
        attributes,
        has_failed: fields(message, 15).iter().any(|status| fields(status, 3) == [[2]]),
    }
}

fn attributes(message: &[u8], number: u64) -> BTreeMap<String, String> {
    let pair = |pair| {
        let value = fields(pair, 2)[0];
        let value = match fields(value, 1).first() {
            Some(string) => text(string),
            None => varint(&mut fields(value, 3)[0]).to_string(),
        };
        (text(fields(pair, 1)[0]), value)
    };
    fields(message, number).into_iter().map(pair).collect()
}

/// The bytes of each field with this number.
fn fields(mut message: &[u8], number: u64) -> Vec<&[u8]> {
    let mut found = Vec::new();
    while !message.is_empty() {
        let tag = varint(&mut message);
        let len = match tag & 7 {
            0 => message.iter().position(|byte| *byte < 0x80).unwrap() + 1,
            1 => 8,
            2 => varint(&mut message) as usize,
            5 => 4,
            other => panic!("wire type {other}"),
        };
        let field = message.split_off(..len).unwrap();
        if tag >> 3 == number {
            found.push(field);
        }
    }
    found
}

fn varint(bytes: &mut &[u8]) -> u64 {
    ferrokit_primitives::leb128::take(bytes).unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}
