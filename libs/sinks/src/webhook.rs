//! [`Webhook`]: posts a batch as JSON, with the headers of Standard Webhooks.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use ring::{digest, hmac};
use ureq::http::header::CONTENT_TYPE;
use ureq::http::{HeaderMap, HeaderName, HeaderValue, Request, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy};

use crate::declaration::Options;
use crate::files::{fault, read_certificates, read_text};
use crate::{Batch, Error, ErrorKind, Sink};

/// A connection is used again only if the body of its answer is no longer.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    url: Uri,
    headers_file: Option<PathBuf>,
    secret_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
}

impl Settings {
    pub(crate) fn parse(url: &str, options: &mut Options<'_>) -> Result<Self, Error> {
        let is_usable = |url: &Uri| {
            let has_host = url.host().is_some_and(|host| !host.is_empty());
            has_host && matches!(url.scheme_str(), Some("http" | "https"))
        };
        // A plain question mark begins the options of the declaration.
        let url = url.replacen("%3F", "?", 1).parse().ok().filter(is_usable);
        let url =
            url.ok_or_else(|| Error::unavailable("the URL must be like https://HOST/PATH"))?;
        // CONFIG GET shows the declaration.
        if url.authority().is_some_and(|it| it.as_str().contains('@')) {
            return Err(Error::unavailable("put credentials into a headers_file, not the URL"));
        }
        Ok(Self {
            url,
            headers_file: options.path("headers_file")?,
            secret_file: options.path("secret_file")?,
            ca_file: options.path("ca_file")?,
        })
    }
}

pub(crate) struct Webhook {
    settings: Settings,
    agent: Agent,
}

impl Webhook {
    pub(crate) fn open(settings: &Settings, timeout: Duration) -> Result<Self, Error> {
        let roots = settings.ca_file.as_deref().map(read_roots).transpose()?;
        let tls = TlsConfig::builder()
            .root_certs(roots.unwrap_or(RootCerts::PlatformVerifier))
            .unversioned_rustls_crypto_provider(Arc::new(ferrokit_tls::provider()));
        let is_encrypted = settings.url.scheme_str() == Some("https");
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .timeout_global(Some(timeout))
            .http_status_as_error(false)
            // The messages go only where the operator has said, and no proxy reads them.
            .max_redirects(0)
            .proxy(Proxy::try_from_env().filter(|_| is_encrypted))
            .user_agent(concat!("ferrokit/", env!("CARGO_PKG_VERSION")));
        let webhook = Self { settings: settings.clone(), agent: config.build().new_agent() };
        webhook.request(Vec::new(), 0)?;
        Ok(webhook)
    }

    /// It reads the secrets each time, so that new ones need no restart.
    fn request(&self, body: Vec<u8>, unix_secs: u64) -> Result<Request<Vec<u8>>, Error> {
        let Settings { url, headers_file, secret_file, .. } = &self.settings;
        let id = BASE64_URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, &body));
        let mut request = Request::post(url)
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", &id)
            .header("webhook-timestamp", unix_secs);
        if let Some(path) = secret_file {
            let mut signer = hmac::Context::with_key(&read_secret(path)?);
            signer.update(format!("{id}.{unix_secs}.").as_bytes());
            signer.update(&body);
            let signature = BASE64_STANDARD.encode(signer.sign());
            request = request.header("webhook-signature", format!("v1,{signature}"));
        }
        let mut request = request.body(body).map_err(|it| Error::unavailable(it.to_string()))?;
        if let Some(path) = headers_file {
            request.headers_mut().extend(read_headers(path)?);
        }
        Ok(request)
    }
}

#[async_trait(?Send)]
impl Sink for Webhook {
    async fn send(&mut self, batch: Batch<'_>) -> Result<(), Error> {
        let request = self.request(batch.to_json(), batch.sent_at_ms / 1000)?;
        let agent = self.agent.clone();
        // The client blocks, and the caller must be able to give up.
        let posted = tokio::task::spawn_blocking(move || post(&agent, request)).await;
        posted.map_err(|error| Error::unavailable(error.to_string()))?
    }
}

fn post(agent: &Agent, request: Request<Vec<u8>>) -> Result<(), Error> {
    let answer = agent.run(request).map_err(|it| Error::unavailable(format!("no answer: {it}")))?;
    let (head, body) = answer.into_parts();
    // The status is the verdict. The body may quote a secret, so no error shows it.
    _ = io::copy(&mut body.into_reader().take(ANSWER_BYTES_MAX), &mut io::sink());
    let text = format!("HTTP {}", head.status);
    let retry_after = ferrokit_http::retry_after(&head.headers);
    let mut error = match head.status.as_u16() {
        200..300 => return Ok(()),
        429 => Error::throttled(text),
        503 if retry_after.is_some() => Error::throttled(text),
        400 | 413 | 422 => Error::new(ErrorKind::Rejected, text),
        _ => Error::unavailable(text),
    };
    error.retry_after = retry_after;
    Err(error)
}

fn read_roots(path: &Path) -> Result<RootCerts, Error> {
    let certificates = read_certificates(path)?;
    let roots = certificates.iter().map(|der| Certificate::from_der(der).to_owned());
    Ok(RootCerts::new_with_certs(&roots.collect::<Vec<_>>()))
}

fn read_secret(path: &Path) -> Result<hmac::Key, Error> {
    let text = read_text(path)?;
    let secret = BASE64_STANDARD.decode(text.strip_prefix("whsec_").unwrap_or(&text));
    let secret = secret.ok().filter(|secret| !secret.is_empty());
    let secret = secret.ok_or_else(|| fault(path, "it must have a secret in base64"))?;
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &secret))
}

fn read_headers(path: &Path) -> Result<HeaderMap, Error> {
    let parse = |line: &str| {
        let (name, value) = line.split_once(':')?;
        HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value.trim()).ok())
    };
    let text = read_text(path)?;
    let headers: Option<HeaderMap> = text.lines().filter(|it| !it.is_empty()).map(parse).collect();
    headers.ok_or_else(|| fault(path, "each line must be like 'Name: value'"))
}
