//! [`Endpoint`]: a model behind OpenAI's API for embeddings.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use ureq::http::{HeaderMap, HeaderName, StatusCode, Uri};
use ureq::tls::{PemItem, RootCerts, TlsConfig};
use ureq::{Agent, Proxy};

use crate::declaration::Options;
use crate::{Error, ErrorKind, Model};

const FILE_BYTES_MAX: u64 = 1 << 20;
/// A reply may have so many bytes for each text. That is enough for 16,384 dimensions.
const REPLY_BYTES_PER_TEXT: u64 = 512 << 10;
const QUOTED_CHARS_MAX: usize = 300;
/// OpenAI answers 429 with these words if one request exceeds the tokens of a whole minute.
const TOO_LARGE: &str = "Request too large";

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    url: Uri,
    model: String,
    dimensions: Option<usize>,
    /// Whether a request names its `encoding_format`. Some services refuse that field.
    names_format: bool,
    key_file: Option<PathBuf>,
    /// The header that has the bare key. Without one, the key is a bearer token.
    key_header: Option<HeaderName>,
    ca_file: Option<PathBuf>,
}

impl Settings {
    pub(crate) fn parse(place: &str, options: &mut Options<'_>) -> Result<Self, Error> {
        // A plain question mark begins the options of the declaration.
        let place = place.replacen("%3F", "?", 1);
        let (base, query) = place.split_at(place.find('?').unwrap_or(place.len()));
        let base = base.trim_end_matches('/').trim_end_matches("/embeddings");
        let is_usable = |url: &Uri| {
            let has_host = url.host().is_some_and(|host| !host.is_empty());
            has_host && matches!(url.scheme_str(), Some("http" | "https"))
        };
        let url = format!("{base}/embeddings{query}").parse().ok().filter(is_usable);
        let url = url.ok_or_else(|| Error::lasting("the URL must be like https://HOST/v1"))?;
        // CONFIG GET shows the declaration.
        if url.authority().is_some_and(|it| it.as_str().contains('@')) {
            return Err(Error::lasting("put the key into a key_file, and not into the URL"));
        }
        let names_format = match options.text("encoding_format").as_deref() {
            None | Some("float") => true,
            Some("none") => false,
            Some(_) => return Err(Error::lasting("encoding_format must be float or none")),
        };
        let key_header = options.text("key_header").map(HeaderName::try_from).transpose();
        let key_header = key_header.map_err(|_| Error::lasting("key_header must name a header"))?;
        let key_file = options.path("key_file")?;
        if key_header.is_some() && key_file.is_none() {
            return Err(Error::lasting("key_header needs a key_file"));
        }
        Ok(Self {
            url,
            model: options.text("model").ok_or_else(|| Error::lasting("model= is missing"))?,
            dimensions: options.number("dimensions", 1..=1 << 16)?,
            names_format,
            key_file,
            key_header,
            ca_file: options.path("ca_file")?,
        })
    }
}

pub(crate) struct Endpoint {
    settings: Settings,
    agent: Agent,
}

impl Endpoint {
    pub(crate) fn open(settings: &Settings, timeout: Duration) -> Result<Self, Error> {
        let roots = settings.ca_file.as_deref().map(read_authorities).transpose()?;
        let tls = TlsConfig::builder()
            .root_certs(roots.unwrap_or(RootCerts::PlatformVerifier))
            .unversioned_rustls_crypto_provider(Arc::new(ferrokit_tls::provider()));
        let is_encrypted = settings.url.scheme_str() == Some("https");
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .timeout_global(Some(timeout))
            .http_status_as_error(false)
            // The texts go only where the operator has said, and no proxy reads them.
            .max_redirects(0)
            .proxy(Proxy::try_from_env().filter(|_| is_encrypted))
            .user_agent(concat!("ferrokit/", env!("CARGO_PKG_VERSION")));
        let endpoint = Self { settings: settings.clone(), agent: config.build().new_agent() };
        endpoint.key()?;
        Ok(endpoint)
    }

    /// It is read for each request, so that a new key needs no restart.
    fn key(&self) -> Result<Option<String>, Error> {
        let Some(path) = &self.settings.key_file else { return Ok(None) };
        let bytes = read_file(path)?;
        let key = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
        if key.is_empty() || !key.iter().all(u8::is_ascii_graphic) {
            let why = "it must have one word in ASCII or UTF-8, which is the key";
            return Err(Error::lasting(format!("{}: {why}", path.display())));
        }
        Ok(Some(String::from_utf8_lossy(key).into_owned()))
    }
}

impl Model for Endpoint {
    fn name(&self) -> &str {
        &self.settings.model
    }

    fn dimensions(&self) -> Option<usize> {
        self.settings.dimensions
    }

    fn embed(&self, texts: &[&str]) -> Result<Vec<Vec<f32>>, Error> {
        let Settings { url, model, dimensions, names_format, key_header, .. } = &self.settings;
        let mut body = json!({ "model": model, "input": texts });
        if *names_format {
            body["encoding_format"] = json!("float");
        }
        if let Some(dimensions) = dimensions {
            body["dimensions"] = json!(dimensions);
        }
        let key = self.key()?;
        let mut request = self.agent.post(url).content_type("application/json");
        if let Some(key) = &key {
            request = match key_header {
                Some(name) => request.header(name, key),
                None => request.header("Authorization", format!("Bearer {key}")),
            };
        }
        let unanswered = |error| Error::new(ErrorKind::Passing, format!("no answer: {error}"));
        let (head, mut body) = request.send(body.to_string()).map_err(unanswered)?.into_parts();
        let limit = REPLY_BYTES_PER_TEXT * (texts.len() as u64 + 1);
        let bytes = body.with_config().limit(limit).read_to_vec().map_err(unanswered)?;
        if !head.status.is_success() {
            return Err(refusal(head.status, &head.headers, &bytes, key.as_deref()));
        }
        let vectors = vectors_in(&bytes, texts.len());
        vectors.ok_or_else(|| Error::lasting("the answer does not have one vector for each text"))
    }
}

/// The entries of a reply may come in any order.
fn vectors_in(reply: &[u8], count: usize) -> Option<Vec<Vec<f32>>> {
    let reply: Value = serde_json::from_slice(reply).ok()?;
    let entries = reply["data"].as_array().filter(|entries| entries.len() == count)?;
    let mut vectors = vec![None; count];
    for (place, entry) in entries.iter().enumerate() {
        let index = entry["index"].as_u64().map_or(Some(place), |it| it.try_into().ok())?;
        let numbers = entry["embedding"].as_array()?.iter();
        *vectors.get_mut(index)? = numbers.map(|it| it.as_f64().map(|it| it as f32)).collect();
    }
    vectors.into_iter().collect()
}

fn refusal(status: StatusCode, headers: &HeaderMap, body: &[u8], key: Option<&str>) -> Error {
    let reply: Value = serde_json::from_slice(body).unwrap_or_default();
    let error = &reply["error"];
    let retry_after = ferrokit_http::retry_after(headers);
    let kind = match status.as_u16() {
        429 if error["code"] == "insufficient_quota" => ErrorKind::Lasting,
        // llama.cpp answers a long text with 500, and a proxy tells of a crashed model with 502.
        500 | 502 if retry_after.is_none() => ErrorKind::Unexplained,
        408 | 409 | 429 | 500.. => ErrorKind::Passing,
        400 | 413 | 422 => ErrorKind::Rejected,
        _ => ErrorKind::Lasting,
    };
    let text = String::from_utf8_lossy(body);
    let said = error["message"].as_str().or(error.as_str()).unwrap_or(&text);
    // Clients see the message, and that of a wrong key quotes a part of it.
    let said = if status == StatusCode::UNAUTHORIZED { "the key is not accepted" } else { said };
    let said = key.map_or_else(|| said.to_owned(), |key| said.replace(key, "(the key)"));
    let printable = said.chars().map(|it| if it.is_control() { ' ' } else { it });
    let quoted: String = printable.take(QUOTED_CHARS_MAX).collect();
    let mut error = Error::new(kind, format!("HTTP {}: {quoted}", status.as_u16()));
    error.retry_after = retry_after;
    error.is_throttled = match status.as_u16() {
        429 => kind == ErrorKind::Passing && !said.starts_with(TOO_LARGE),
        503 => retry_after.is_some(),
        _ => false,
    };
    error
}

fn read_file(path: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| Error::lasting(format!("{}: {error}", path.display())))
}

fn read_authorities(path: &Path) -> Result<RootCerts, Error> {
    let certificate = |item| match item {
        Ok(PemItem::Certificate(certificate)) => Some(certificate),
        _ => None,
    };
    let certificates: Vec<_> =
        ureq::tls::parse_pem(&read_file(path)?).map_while(certificate).collect();
    if certificates.is_empty() {
        return Err(Error::lasting(format!("{}: it has no certificate in PEM", path.display())));
    }
    Ok(RootCerts::new_with_certs(&certificates))
}
