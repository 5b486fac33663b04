//! The parameters of federation and of policies.

pub mod policies;
pub mod prefixes;
pub mod upstreams;

use ferrokit_server_core::configuration::settings::change::Subsystem;
use ferrokit_server_core::configuration::settings::list::List;
use ferrokit_server_core::configuration::settings::table::INT;
use ferrokit_server_core::configuration::settings::value::{Number, Switch};

use self::policies::Policy;
use self::prefixes::ByPrefix;
use self::upstreams::{RouteTarget, UpstreamUrls};

ferrokit_server_core::parameters! {
    FederationSettings::federation;

    /// The servers that routes may lead to, each as `NAME=redis://USER:PASSWORD@HOST:PORT`; `rediss` is TLS.
    "federation-upstreams" [Secret] Change::Applied(Subsystem::Rules), upstreams: List<UpstreamUrls> =
        List::new(Default::default());
    /// The keys that lie on those servers, each as `TENANT/PREFIX*=NAME`; the name `local` is this server.
    "federation-routes" Change::Applied(Subsystem::Rules), routes: List<ByPrefix<RouteTarget>> =
        List::new(Default::default());
    /// Whether a scan, a count or a query answers for one server, although it may miss the keys of others.
    "federation-partial-reads" Change::Applied(Subsystem::Rules), partial_reads: Switch = Switch::new(false);
    /// Milliseconds in which an upstream must accept a login, or answer.
    "federation-timeout" Change::AtOnce, timeout: Number = Number::new(5000, 1, INT);
    /// Idle connections that each worker keeps to each upstream.
    "federation-pool-size" Change::AtOnce, pool_size: Number = Number::new(256, 0, 65535);
    /// Rules for keys, each as `TENANT/PREFIX*=max-ttl:TIME,max-size:BYTES,redact` or with fewer of them.
    "key-policies" Change::Applied(Subsystem::Rules), key_policies: List<ByPrefix<Policy>> =
        List::new(Default::default());
}
