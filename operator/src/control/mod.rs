//! What all controllers share: the loop, the lease, the status, and access to Kubernetes.

mod election;
mod metrics;
mod owner;
mod progress;
mod reconciling;
mod setbacks;

use std::sync::Arc;

use kube::Client;
use kube::runtime::events::{Recorder, Reporter};

pub use self::election::Election;
pub use self::metrics::Metrics;
pub use self::owner::{Owner, fingerprint, hex, random_hex, value_of};
pub use self::progress::Progress;
pub use self::reconciling::{Managed, watch};
pub use self::setbacks::Setbacks;

/// The name of this program as a field manager, and in labels and events.
const MANAGER: &str = "ferrokit-operator";

pub struct Operator {
    pub client: Client,
    pub election: Election,
    pub metrics: Arc<Metrics>,
    /// The image of this program.
    pub image: String,
    /// The DNS domain of Kubernetes.
    pub domain: String,
    recorder: Recorder,
}

impl Operator {
    pub fn new(
        client: Client,
        election: Election,
        metrics: Arc<Metrics>,
        image: String,
        domain: String,
    ) -> Arc<Self> {
        let instance = Some(election.identity.clone());
        let reporter = Reporter { controller: MANAGER.to_owned(), instance };
        let recorder = Recorder::new(client.clone(), reporter);
        Arc::new(Self { client, election, metrics, image, domain, recorder })
    }
}
