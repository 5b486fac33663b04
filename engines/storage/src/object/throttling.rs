//! [`PatientConnector`]: HTTP clients that back off when an object store throttles requests.
//!
//! S3 returns 503 (`SlowDown`) while it scales to a higher request rate, which takes minutes.
//! Google and Azure return 429 or 503. All of them expect retries with exponential backoff. Other
//! failures, such as an unreachable service, are retried by the calling client, and only for some
//! seconds.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Random;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

/// Too many requests; slow down.
const THROTTLED: [u16; 2] = [429, 503];

const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(32);
/// The total wait after which the throttling response is returned. A signed request is valid for 15
/// minutes.
const PATIENCE: Duration = Duration::from_secs(600);

/// Creates HTTP clients that back off.
pub(super) struct PatientConnector {
    pub(super) random: Arc<dyn Random>,
}

impl std::fmt::Debug for PatientConnector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PatientConnector")
    }
}

impl HttpConnector for PatientConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Patient { client, random: Arc::clone(&self.random) }))
    }
}

struct Patient {
    client: HttpClient,
    random: Arc<dyn Random>,
}

impl std::fmt::Debug for Patient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Patient")
    }
}

impl Patient {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut wait = FIRST_WAIT;
        let mut waited = Duration::ZERO;
        loop {
            let response = self.client.execute(request.clone()).await?;
            let status = response.status().as_u16();
            if !THROTTLED.contains(&status) || waited >= PATIENCE {
                return Ok(response);
            }
            // Honour `Retry-After`, but wait at least a random 50 to 100 % of the backoff. The
            // jitter keeps clients from retrying together.
            let asked = ferrokit_http::retry_after(response.headers());
            let drawn = wait / 2 + wait.mul_f64((self.random.next_u64() % 1000) as f64 / 2000.0);
            let pause = asked.unwrap_or_default().min(PATIENCE - waited).max(drawn);
            tracing::warn!(status, ?pause, "the object store asks for fewer requests");
            tokio::time::sleep(pause).await;
            waited += pause;
            wait = (wait * 2).min(LONGEST_WAIT);
        }
    }
}

impl HttpService for Patient {
    fn call<'s, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'f>>
    where
        's: 'f,
        Self: 'f,
    {
        Box::pin(self.send(request))
    }
}
