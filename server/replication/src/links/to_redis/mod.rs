//! Serves a replica that runs Redis or Valkey: an RDB file, and then a
//! [command stream](crate::state::command_streams).
//!
//! | module | subject |
//! |---|---|
//! | `keeper`, `expiries` | the task that lives while the store has the tap; the DELs of expired keys |
//! | `obstacles` | why a full sync is refused |
//! | `snapshot` | makes the file, and finds its offset |
//! | `queue` | the commands that one replica lacks, in memory and on disk |
//! | `acks` | what the replica sends |

mod acks;
mod expiries;
mod keeper;
mod obstacles;
mod queue;
mod snapshot;

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::{Read, Seek};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_server_core::clients::client::{Client, Ending};
use ferrokit_server_core::network::transport::Transport;
use tokio::io::{AsyncWriteExt, WriteHalf};

use self::queue::Queue;
use self::snapshot::Snapshot;
use super::ReplicationServices;
use super::burst::Burst;
use super::fault::{Fault, Result};
use crate::parameters::ReplicationSettings;
use crate::state::command_streams::{CommandStream, Reader};
use crate::state::message::Ack;
use crate::state::replicas::{Introduction, Replica};

const WRITE_BYTES: usize = 256 << 10;
/// Beyond a [`Burst`], commands gather for this long, unless a client waits for them. A message costs
/// both sides far more than a command does.
const GATHERING_TIME: Duration = Duration::from_millis(4);
const KEEP_ALIVE_TIME: Duration = Duration::from_millis(500);
const WATCH_TIME: Duration = Duration::from_millis(50);

/// Answers the PSYNC of a connection, and serves it until something goes wrong.
pub(super) async fn serve(
    services: &Arc<ReplicationServices>,
    transport: Box<dyn Transport>,
    client: Arc<Client>,
    introduction: &Introduction,
) -> Result<Infallible> {
    let replication = &services.state;
    let edition =
        introduction.redis.edition(*services.settings.replication().repl_redis_features.get());
    let stream = replication.command_streams.of(edition);
    let (input, output) = tokio::io::split(transport);
    let mut output = Output { services, socket: output };
    let asked = introduction.redis.asked;
    let resumed = asked.and_then(|asked| stream.resume(client.id, asked));
    let is_resumed = resumed.is_some();
    let reader = match resumed {
        Some(reader) => reader,
        None => match admit(services, stream, client.id).await {
            Ok(reader) => reader,
            Err(fault) => return Err(output.refuse(fault).await),
        },
    };
    let membership = replication.replicas.add(client, introduction, Some(edition));
    let replica = &*membership.replica;
    let queue = RefCell::new(Queue::new(services, reader));
    let link = Link { services, replica, stream, queue };
    let sending = async {
        if is_resumed {
            link.resume(&mut output).await?;
        } else {
            link.sync(&mut output).await?;
            let counts = &replication.counts;
            counts.refused_resumptions.fetch_add(asked.is_some().into(), Ordering::Relaxed);
        }
        link.send_for_ever(&mut output).await
    };
    tokio::select! {
        ended = sending => ended,
        ended = acks::hear(services, replica, input) => ended,
        ended = link.watch() => ended,
    }
}

/// Opens the stream for a full sync, unless something stands against that.
async fn admit<'s>(
    services: &Arc<ReplicationServices>,
    stream: &'s CommandStream,
    client: u64,
) -> Result<Reader<'s>> {
    obstacles::check(services, stream).await?;
    keeper::open(services, stream, client).await
}

struct Output<'s> {
    services: &'s ReplicationServices,
    socket: WriteHalf<Box<dyn Transport>>,
}

impl Output<'_> {
    async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.socket.write_all(bytes).await?;
        let counts = &self.services.state.counts;
        counts.output_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Answers PSYNC with the error after which a replica keeps its data and tries again.
    async fn refuse(&mut self, fault: Fault) -> Fault {
        self.services.state.counts.redis_refusals.fetch_add(1, Ordering::Relaxed);
        let answer = format!("-NOMASTERLINK {fault}\r\n");
        _ = tokio::time::timeout(KEEP_ALIVE_TIME, self.send(answer.as_bytes())).await;
        fault
    }
}

struct Link<'s> {
    services: &'s Arc<ReplicationServices>,
    replica: &'s Replica,
    stream: &'s CommandStream,
    queue: RefCell<Queue<'s>>,
}

impl Link<'_> {
    async fn resume(&self, output: &mut Output<'_>) -> Result<()> {
        let replication = &self.services.state;
        tracing::info!(replica = %self.replica.client.peer, "a replica resumes from the backlog");
        replication.counts.resumptions.fetch_add(1, Ordering::Relaxed);
        let offset = self.queue.borrow().offset();
        let ack = Ack { offset, synced_offset: 0, root_offset: offset };
        replication.replicas.note_heard(self.replica, Some(ack));
        // The id is the one that the replica has named.
        output.send(b"+CONTINUE\r\n").await
    }

    /// The whole file is made before the answer, so that a refusal can still name its keys.
    async fn sync(&self, output: &mut Output<'_>) -> Result<()> {
        let services = self.services;
        let id = self.queue.borrow().reader.id;
        let making = snapshot::make(services, self.stream, id, self.replica.client.id);
        let mut making = std::pin::pin!(making);
        let made = loop {
            match tokio::time::timeout(KEEP_ALIVE_TIME, &mut making).await {
                Ok(made) => break made,
                Err(_) => self.send_part(output, b"\n").await?,
            }
        };
        let Snapshot { mut file, offset } = match made {
            Ok(snapshot) => snapshot,
            Err(fault) => return Err(output.refuse(fault).await),
        };
        self.queue.borrow_mut().begin_at(offset)?;
        let edition = self.stream.edition;
        tracing::info!(replica = %self.replica.client.peer, %edition, "a replica gets a full sync");
        services.state.counts.full_syncs.fetch_add(1, Ordering::Relaxed);
        let head = format!("+FULLRESYNC {id} {offset}\r\n${}\r\n", file.metadata()?.len());
        self.send_part(output, head.as_bytes()).await?;
        file.rewind()?;
        let mut buffer = vec![0; WRITE_BYTES];
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(()),
                len => self.send_part(output, &buffer[..len]).await?,
            }
        }
    }

    /// A replica says nothing until it has the file. Taking its parts counts as a sign of life.
    async fn send_part(&self, output: &mut Output<'_>, bytes: &[u8]) -> Result<()> {
        output.send(bytes).await?;
        self.services.state.replicas.note_heard(self.replica, None);
        // A socket that always has room would keep the watch from running.
        ferrokit_server_core::system::rounds::next_round().await;
        Ok(())
    }

    async fn send_for_ever(&self, output: &mut Output<'_>) -> Result<Infallible> {
        let mut buffer = Vec::new();
        let mut burst = Burst::default();
        loop {
            buffer.clear();
            self.queue.borrow_mut().take(WRITE_BYTES, &mut buffer)?;
            output.send(&buffer).await?;
            if buffer.is_empty() {
                let news = self.queue.borrow().reader.news();
                self.wait_unless_urged(news).await;
            } else if self.queue.borrow().is_spooling() || buffer.len() == WRITE_BYTES {
                self.wait_unless_urged(ferrokit_server_core::system::rounds::next_round()).await;
            } else if !burst.allows_another(self.services.monotonic()) {
                self.wait_unless_urged(tokio::time::sleep(GATHERING_TIME)).await;
            }
        }
    }

    /// A client in WAIT ends the wait, and the replica is asked for its offset.
    async fn wait_unless_urged(&self, wait: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.replica.is_urgent.notified() => self.stream.ask_for_news(),
            () = wait => {}
        }
    }

    /// Moves old commands to the disk. Completes when the replica must be let go.
    async fn watch(&self) -> Result<Infallible> {
        loop {
            tokio::time::sleep(WATCH_TIME).await;
            self.check_patience()?;
            let limit_bytes = self.services.settings.replication().repl_log_limit.get();
            if self.queue.borrow().unsent_bytes()? > limit_bytes {
                if self.replica.ack().is_none() {
                    obstacles::note_outrun(self.services, self.stream, limit_bytes);
                }
                return Err(Fault::passing("it is more than repl-log-limit behind"));
            }
            self.queue.borrow_mut().spool_old()?;
        }
    }

    fn check_patience(&self) -> Result<()> {
        let replication = &self.services.state;
        let settings = &self.services.settings;
        let clients = &self.services.clients;
        let is_stopping = replication.role.is_stopping();
        if is_stopping {
            // It gets the last writes, so that it can take over without a loss.
            let are_writers_gone = clients.table.count() <= replication.replicas.count();
            let has_all = |ack: Ack| are_writers_gone && ack.offset >= self.stream.writes_end();
            if self.replica.ack().is_none_or(has_all) {
                return Err(Fault::passing("the server stops"));
            }
            self.replica.is_urgent.notify_one();
        }
        let silence = replication.replicas.silence_of(self.replica);
        match self.replica.client.ending() {
            Ending::Cut => Err(Fault::passing("the connection was killed")),
            Ending::Finish if !is_stopping => Err(Fault::passing("the connection was killed")),
            _ if silence.as_secs() >= settings.replication().repl_timeout.get_unsigned() => {
                Err(Fault::passing("it has been silent for repl-timeout"))
            }
            _ => Ok(()),
        }
    }
}
