//! The answers of the studio, and the headers that all of them have.

use std::convert::Infallible;

use futures_util::stream::{Stream, StreamExt};
use http_body_util::{Full, StreamBody};
use hyper::StatusCode;
use hyper::body::{Body as HttpBody, Bytes, Frame};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};

pub(crate) type Body = std::pin::Pin<Box<dyn HttpBody<Data = Bytes, Error = Infallible>>>;
pub(crate) type Response = hyper::Response<Body>;

pub(crate) const RESP: &str = "application/octet-stream";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// The page runs only its own script, talks only to the studio, and cannot turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const PROTECTIONS: [(&str, &str); 5] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// Why a request is not served. The page shows the text.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    pub(crate) fn malformed(what: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, format!("The request has a malformed {what}."))
    }

    pub(crate) fn logged_out() -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "The session has ended. Log in again.")
    }

    pub(crate) fn into_response(self) -> Response {
        let mut response = whole(TEXT, self.text);
        *response.status_mut() = self.status;
        response
    }
}

pub(crate) fn whole(content_type: &'static str, body: impl Into<Bytes>) -> Response {
    with_headers(content_type, Box::pin(Full::new(body.into())))
}

pub(crate) fn streamed(chunks: impl Stream<Item = Bytes> + 'static) -> Response {
    let body = StreamBody::new(chunks.map(|chunk| Ok(Frame::data(chunk))));
    with_headers(RESP, Box::pin(body))
}

fn with_headers(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    for (name, value) in PROTECTIONS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}
