//! Reads what a replica sends: `REPLCONF ACK offset [FACK offset]`, and empty lines while it loads.

use std::convert::Infallible;
use std::sync::atomic::Ordering;

use ferrokit_protocol::{Arguments, Command, Parsed, parse};
use ferrokit_server_core::network::transport::Transport;
use tokio::io::{AsyncReadExt, ReadHalf};

use crate::links::ReplicationServices;
use crate::links::fault::{Fault, Result};
use crate::state::message::Ack;
use crate::state::replicas::Replica;

const REQUEST_BYTES_MAX: usize = 4 << 10;

pub(super) async fn hear(
    services: &ReplicationServices,
    replica: &Replica,
    mut input: ReadHalf<Box<dyn Transport>>,
) -> Result<Infallible> {
    let mut unread = Vec::new();
    let mut arguments = Arguments::new();
    loop {
        unread.reserve(REQUEST_BYTES_MAX);
        if input.read_buf(&mut unread).await? == 0 {
            return Err(Fault::passing("it has closed the connection"));
        }
        let mut ack = replica.ack();
        let mut rest = unread.as_slice();
        loop {
            arguments.reset();
            let parsed = parse(rest, &mut arguments).map_err(|it| Fault::passing(it.text()))?;
            let Parsed::Request { len } = parsed else { break };
            ack = ack_in(arguments.command(rest)).or(ack);
            rest = &rest[len..];
        }
        if rest.len() > REQUEST_BYTES_MAX {
            return Err(Fault::out_of_turn());
        }
        unread.drain(..unread.len() - rest.len());
        replica.client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
        services.state.replicas.note_heard(replica, ack);
    }
}

fn ack_in(command: Command<'_>) -> Option<Ack> {
    let number_after = |index: usize, name: &str| {
        let number = command.integer(index + 1).ok().filter(|_| command.is(index, name));
        number.and_then(|number| u64::try_from(number).ok())
    };
    let offset = number_after(1, "ack").filter(|_| command.is(0, "replconf"))?;
    Some(Ack { offset, synced_offset: number_after(3, "fack").unwrap_or(0), root_offset: offset })
}
