//! The server `empty-grpc`: what a get costs in tonic and HTTP/2 alone.
//!
//! Like the node, it has a runtime for each core, and gives connections to them in turn. Like
//! tonic's server, it runs a task for each call. Service, codec and HTTP/2 settings are the node's.

use std::net::{Ipv4Addr, TcpListener, TcpStream};

use bytes::Bytes;
use ferrokit_engine::{Env, Result};
use ferrokit_proto::v1::node_server::{Node, NodeServer};
use ferrokit_proto::{CALLS_PER_CONNECTION, v1};
use h2::RecvStream;
use h2::server::SendResponse;
use http_body_util::{BodyExt, Full};
use tonic::codegen::{BoxStream, Service};
use tonic::{Request, Response, Status};

use super::{cores, failed, runtime};

const WINDOW_BYTES: u32 = 512 << 10;
const HEADERS_BYTES_MAX: u32 = 8 << 10;
const REQUEST_BYTES_MAX: usize = 1 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct EmptyArgs {
    /// Bytes of the value in each answer.
    #[arg(long, value_parser = clap::value_parser!(u32).range(..=16 << 20))]
    value_size: u32,
    /// Worker threads; 0 is one for each core.
    #[arg(long, default_value_t = 0)]
    threads: u8,
}

impl EmptyArgs {
    /// Serves until the process is killed.
    pub(crate) fn run(&self) -> Result<()> {
        let threads = if self.threads == 0 { cores() } else { usize::from(self.threads) };
        let env = Env::system();
        let mut workers = Vec::new();
        for _ in 0..threads {
            let runtime = runtime()?;
            workers.push(runtime.handle().clone());
            let run = move || runtime.block_on(std::future::pending::<()>());
            env.spawner.spawn("empty-worker", Box::new(run)).map_err(failed)?;
        }
        // Static, so that the threads share no reference count.
        let value = Bytes::from_static(vec![0_u8; self.value_size as usize].leak());
        let service = NodeServer::new(Empty { value });
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        println!("ready to accept connections on {}", listener.local_addr().map_err(failed)?);
        for (stream, worker) in listener.incoming().zip(workers.iter().cycle()) {
            // The client sees and reports a connection or a call that fails.
            worker.spawn(serve(service.clone(), stream.map_err(failed)?));
        }
        Ok(())
    }
}

async fn serve(service: NodeServer<Empty>, stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true).map_err(failed)?;
    stream.set_nonblocking(true).map_err(failed)?;
    let handshake = h2::server::Builder::new()
        .max_concurrent_streams(CALLS_PER_CONNECTION)
        .max_header_list_size(HEADERS_BYTES_MAX)
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .handshake::<_, Bytes>(tokio::net::TcpStream::from_std(stream).map_err(failed)?);
    let mut connection = handshake.await.map_err(failed)?;
    while let Some(call) = connection.accept().await {
        let (request, respond) = call.map_err(failed)?;
        tokio::spawn(answer(service.clone(), request, respond));
    }
    Ok(())
}

async fn answer(
    mut service: NodeServer<Empty>,
    request: http::Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) -> Result<()> {
    let (head, body) = request.into_parts();
    let request = http::Request::from_parts(head, Full::new(receive(body).await?));
    let (head, mut body) = service.call(request).await.map_err(failed)?.into_parts();
    let is_refused = head.headers.contains_key(Status::GRPC_STATUS);
    let response = http::Response::from_parts(head, ());
    let mut stream = respond.send_response(response, is_refused).map_err(failed)?;
    while let Some(frame) = body.frame().await {
        let sent = match frame.map_err(failed)?.into_data() {
            Ok(bytes) => stream.send_data(bytes, false),
            Err(frame) => stream.send_trailers(frame.into_trailers().unwrap_or_default()),
        };
        sent.map_err(failed)?;
    }
    Ok(())
}

async fn receive(mut body: RecvStream) -> Result<Bytes> {
    let mut message = Bytes::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(failed)?;
        body.flow_control().release_capacity(chunk.len()).map_err(failed)?;
        message = if message.is_empty() {
            chunk
        } else {
            Bytes::from([&message[..], &chunk[..]].concat())
        };
        if message.len() > REQUEST_BYTES_MAX {
            return Err(failed("the request is too long"));
        }
    }
    Ok(message)
}

struct Empty {
    value: Bytes,
}

type Answer<T> = Result<Response<T>, Status>;

fn refuse<T>() -> Answer<T> {
    Err(Status::unimplemented("this baseline answers only Get"))
}

#[tonic::async_trait]
impl Node for Empty {
    type GetRangeStream = BoxStream<v1::GetRangeResponse>;
    type WatchStream = BoxStream<v1::WatchResponse>;
    type BackupStream = BoxStream<v1::BackupResponse>;

    async fn get(&self, _: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        Ok(Response::new(v1::GetResponse { value: Some(self.value.clone()), ..Default::default() }))
    }

    async fn begin(&self, _: Request<v1::BeginRequest>) -> Answer<v1::BeginResponse> {
        refuse()
    }

    async fn get_read_version(
        &self,
        _: Request<v1::GetReadVersionRequest>,
    ) -> Answer<v1::GetReadVersionResponse> {
        refuse()
    }

    async fn get_range(&self, _: Request<v1::GetRangeRequest>) -> Answer<Self::GetRangeStream> {
        refuse()
    }

    async fn commit(&self, _: Request<v1::CommitRequest>) -> Answer<v1::CommitResponse> {
        refuse()
    }

    async fn watch(&self, _: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        refuse()
    }

    async fn set(&self, _: Request<v1::SetRequest>) -> Answer<v1::SetResponse> {
        refuse()
    }

    async fn clear(&self, _: Request<v1::ClearRequest>) -> Answer<v1::ClearResponse> {
        refuse()
    }

    async fn clear_range(
        &self,
        _: Request<v1::ClearRangeRequest>,
    ) -> Answer<v1::ClearRangeResponse> {
        refuse()
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Answer<v1::StatusResponse> {
        refuse()
    }

    async fn backup(&self, _: Request<v1::BackupRequest>) -> Answer<Self::BackupStream> {
        refuse()
    }
}
