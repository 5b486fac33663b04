//! [`Connection`]: the operator as a client of one node.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use ferrokit_proto::WITHOUT_HINTS;
use ferrokit_proto::v1::cluster_client::ClusterClient;
use ferrokit_proto::v1::node_client::NodeClient;
use ferrokit_proto::v1::{self, DescribeResponse, Namespace, Range};
use tokio::time::timeout;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Response, Status};

use super::pods::{CLIENT_PORT, TOKEN_KEY, operator_secret};
use crate::api::node_cluster::NodeClusterSpec;
use crate::control::Owner;
use crate::workloads::instance::Instance;

const CONNECTING_TIME: Duration = Duration::from_secs(3);
/// A description waits for silent nodes, and an order for the controller.
const REPLY_TIME: Duration = Duration::from_secs(10);
/// A description lists every range.
const REPLY_BYTES_MAX: usize = 64 << 20;
const NAMESPACES: [Namespace; 2] = [Namespace::User, Namespace::System];

/// What the operator needs to call a node.
pub struct Access {
    /// At least one. The operator presents the first, as the nodes do.
    pub tokens: Vec<String>,
    tls: Option<ClientTlsConfig>,
}

pub struct Connection {
    channel: Channel,
    token: String,
}

impl Access {
    pub async fn read(owner: &Owner, spec: &NodeClusterSpec) -> Result<Self> {
        let secret = operator_secret(owner);
        let text = owner.generated_secret(&secret, TOKEN_KEY).await?;
        let tokens = parse_tokens(&text).with_context(|| format!("the Secret {secret}"))?;
        let tls = match &spec.tls {
            Some(tls) => Some(read_tls(owner, &tls.secret_name).await.context("spec.tls")?),
            None => None,
        };
        Ok(Self { tokens, tls })
    }

    /// Takes the address from the pod, because DNS may still have that of its predecessor.
    pub async fn connect(&self, instance: &Instance, host: &str) -> Result<Connection> {
        let pod = instance.pod.as_ref().filter(|it| it.problem.is_none());
        let address = pod.and_then(|it| it.address).context("its pod does not run")?;
        let address = SocketAddr::new(address, CLIENT_PORT.1);
        let endpoint = match &self.tls {
            Some(tls) => Endpoint::from_shared(format!("https://{address}"))?
                .tls_config(tls.clone().domain_name(host))?,
            None => Endpoint::from_shared(format!("http://{address}"))?,
        };
        let connected = timeout(CONNECTING_TIME, endpoint.timeout(REPLY_TIME).connect()).await;
        let channel = connected.map_err(|_| anyhow!("no answer"))??;
        Ok(Connection { channel, token: self.tokens[0].clone() })
    }
}

impl Connection {
    pub async fn describe(&self) -> Result<DescribeResponse> {
        let request = request(&self.token, v1::DescribeRequest {})?;
        answer(self.cluster().describe(request).await)
    }

    pub async fn decommission(&self, node: u64) -> Result<()> {
        let request = request(&self.token, v1::DecommissionRequest { node })?;
        answer(self.cluster().decommission(request).await).map(drop)
    }

    pub async fn set_replicas(&self, replicas: u32, force: bool) -> Result<()> {
        let request = request(&self.token, v1::SetReplicasRequest { replicas, force })?;
        answer(self.cluster().set_replicas(request).await).map(drop)
    }

    pub async fn accepts(&self, token: &str) -> Result<bool> {
        let request = request(token, v1::LocateRequest { version: WITHOUT_HINTS })?;
        match self.cluster().locate(request).await {
            Err(status) if status.code() == Code::Unauthenticated => Ok(false),
            outcome => answer(outcome).map(|_| true),
        }
    }

    pub async fn is_empty(&self) -> Result<bool> {
        for namespace in NAMESPACES.map(i32::from) {
            let range = Some(Range::default());
            let first = v1::GetRangeRequest { namespace, range, limit: 1, ..Default::default() };
            let mut pages = answer(self.node().get_range(request(&self.token, first)?).await)?;
            let page = pages.message().await?.context("a range has no page")?;
            if !page.entries.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub async fn clear_all(&self) -> Result<()> {
        for namespace in NAMESPACES.map(i32::from) {
            let range = Some(Range::default());
            let all = v1::ClearRangeRequest { namespace, range, ..Default::default() };
            answer(self.node().clear_range(request(&self.token, all)?).await)?;
        }
        Ok(())
    }

    fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    fn node(&self) -> NodeClient<Channel> {
        NodeClient::new(self.channel.clone())
    }
}

/// The tokens of a token file. There is at least one.
pub fn parse_tokens(text: &[u8]) -> Result<Vec<String>> {
    let text = String::from_utf8_lossy(text);
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim_ascii);
    let tokens = lines.filter(|it| !it.is_empty() && !it.starts_with('#'));
    let tokens = Vec::from_iter(tokens.map(str::to_owned));
    let is_valid = !tokens.is_empty() && tokens.concat().bytes().all(|it| it.is_ascii_graphic());
    ensure!(is_valid, "it must hold a token on each line, in printable ASCII without spaces");
    Ok(tokens)
}

async fn read_tls(owner: &Owner, secret: &str) -> Result<ClientTlsConfig> {
    let value = |key| owner.secret_value(secret, key);
    let authority = Certificate::from_pem(value("ca.crt").await?);
    let identity = Identity::from_pem(value("tls.crt").await?, value("tls.key").await?);
    Ok(ClientTlsConfig::new().ca_certificate(authority).identity(identity))
}

fn request<M>(token: &str, message: M) -> Result<Request<M>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    Ok(request)
}

/// The text of a whole status has its metadata.
fn answer<M>(outcome: Result<Response<M>, Status>) -> Result<M> {
    outcome.map(Response::into_inner).map_err(|status| anyhow!("{}", status.message()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_as_the_node_reads_them() {
        assert_eq!(parse_tokens("\u{feff}x\r\n\n# old one\n y \n".as_bytes()).unwrap(), ["x", "y"]);
        assert!(parse_tokens(b"two words").is_err());
        assert!(parse_tokens(b"# none").is_err());
    }
}
