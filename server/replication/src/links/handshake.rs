//! The first commands of a replica. They are those of Redis, so that the same permissions serve, and
//! the answer to PSYNC shows what kind of server the primary is.

use std::io::Read;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_redis_client::Login;
use ferrokit_server_core::configuration::settings::primary::parse_address;

use super::fault::{Fault, Result};
use super::incumbent;
use super::link::Link;
use crate::parameters::ReplicationSettings;
use crate::state::message::{CAPABILITY, GREETING, TENANTS_CAPABILITY};
use crate::state::records::{Id, Progress, RedisPosition};
use crate::state::succession::{Incumbent, RedisSource, Source};

const INFO_BYTES_MAX: u64 = 1 << 20;
/// Valkey sends the expiries of fields only to a replica of this version.
const VALKEY_VERSION: &str = "9.0.0";

pub(super) enum Answer {
    Ferrokit { round_trip: Duration },
    Redis(RedisStart),
}

/// Where the commands of Redis begin.
pub(super) struct RedisStart {
    pub stream: Id,
    pub offset: u64,
    /// The selected database. `None` if an RDB file comes first.
    pub database: Option<u32>,
    /// What INFO has told, if it was asked.
    pub source: Option<RedisSource>,
}

pub(super) fn shake(link: &mut Link<'_>, own: &Incumbent) -> Result<Answer> {
    log_in(link)?;
    let round_trip = introduce(link)?;
    exchange_region_addresses(link)?;
    let has_followed_ferrokit = matches!(own.progress, Some(Progress::Ferrokit { .. }));
    let may_be_redis =
        !has_followed_ferrokit && link.order.seat.is_none() && link.order.failover.is_none();
    let asks = own.credentials.keys > 0 && may_be_redis;
    let source = if asks { ask_redis_about_itself(link)? } else { None };
    // Before PSYNC, which makes Redis write all its data.
    if let Some(source) = source {
        incumbent::judge(link, own, Source::Redis(source))?;
    }
    if let Some(seat) = &link.order.seat {
        demand(link, &["REPLCONF", "seat", &seat.text()], "OK")?;
    }
    let answer = ask_for_sync(link, own)?;
    let number = |word: &str| word.parse().ok();
    let id = |word: &str| Id::parse(word.as_bytes());
    let words: Vec<&str> = answer.split(' ').collect();
    let start = match (words.as_slice(), own.progress) {
        _ if answer.strip_prefix('+') == Some(GREETING) => {
            return Ok(Answer::Ferrokit { round_trip });
        }
        (["+FULLRESYNC", stream, offset], _) => id(stream)
            .zip(number(offset))
            .map(|(stream, offset)| RedisStart { stream, offset, database: None, source }),
        (["+CONTINUE", new @ ..], Some(Progress::Redis { stream, offset, database })) => {
            let stream = new.first().map_or(Some(stream), |new| id(new));
            stream.map(|stream| RedisStart { stream, offset, database: Some(database), source })
        }
        _ => None,
    };
    start.map(Answer::Redis).ok_or_else(|| refused("PSYNC", &answer))
}

/// Asks a ferrokit server with this kind of engine for a checkpoint. Returns the round trip.
pub(super) fn ask_for_checkpoint(link: &mut Link<'_>, kind: &str) -> Result<Duration> {
    log_in(link)?;
    let round_trip = introduce(link)?;
    demand(link, &["REPLCONF", "checkpoint", kind], "OK")?;
    demand(link, &["PSYNC", "?", "-1"], GREETING)?;
    Ok(round_trip)
}

fn demand(link: &mut Link<'_>, command: &[&str], status: &str) -> Result<()> {
    let answer = ask(link, command)?;
    if answer.strip_prefix('+') != Some(status) {
        return Err(refused(command[0], &answer));
    }
    Ok(())
}

fn ask(link: &mut Link<'_>, arguments: &[&str]) -> Result<String> {
    let arguments: Vec<&[u8]> = arguments.iter().map(|it| it.as_bytes()).collect();
    link.send_command(&arguments)?;
    Ok(link.read_line()?)
}

fn refused(command: &str, answer: &str) -> Fault {
    let answer: String = answer.trim_start_matches('-').chars().take(300).collect();
    Fault::passing(format!("the primary answers {command} with: {answer}"))
}

fn log_in(link: &mut Link<'_>) -> Result<()> {
    let settings = &link.services.settings;
    let password = settings.replication().masterauth.get();
    let user = settings.replication().masteruser.get();
    if password.is_empty() {
        return Ok(());
    }
    link.send_command(&Login::new(&user, &password).words())?;
    let answer = link.read_line()?;
    if answer.starts_with('+') { Ok(()) } else { Err(refused("AUTH", &answer)) }
}

/// Returns the shortest time that an answer took. Servers differ in what they take, so errors are
/// left to PSYNC.
fn introduce(link: &mut Link<'_>) -> Result<Duration> {
    let services = link.services;
    let settings = &services.settings;
    let own_port = if settings.tls_replication.get() { &settings.tls_port } else { &settings.port };
    let ports =
        [settings.replication().replica_announce_port.get(), own_port.get(), settings.port.get()];
    let port = ports.into_iter().find(|port| *port != 0).unwrap_or(0).to_string();
    let host = settings.replication().replica_announce_ip.to_text();
    let mut capabilities = vec!["REPLCONF", "capa", "eof", "capa", "psync2", "capa", CAPABILITY];
    if services.state.hooks.takes_tenants.load(Ordering::Relaxed) {
        capabilities.extend(["capa", TENANTS_CAPABILITY]);
    }
    let mut commands = vec![
        vec!["PING"],
        vec!["REPLCONF", "listening-port", &port],
        capabilities,
        vec!["REPLCONF", "version", VALKEY_VERSION],
    ];
    commands.extend((!host.is_empty()).then(|| vec!["REPLCONF", "ip-address", &host]));
    let mut round_trip = Duration::MAX;
    for command in commands {
        let began = services.monotonic();
        ask(link, &command)?;
        round_trip = round_trip.min(services.monotonic().saturating_sub(began));
    }
    Ok(round_trip)
}

/// A cluster has these addresses in its map.
fn exchange_region_addresses(link: &mut Link<'_>) -> Result<()> {
    let services = link.services;
    let settings = &services.settings;
    let region = services.state.hooks.region().filter(|it| it.is_configured(settings));
    let Some(region) = region.filter(|_| services.router.is_none()) else { return Ok(()) };
    let own = region.address(settings, &link.client.local);
    let answer = ask(link, &["REPLCONF", "region-address", &own])?;
    let theirs = answer.as_bytes().strip_prefix(b"+").and_then(parse_address);
    services.state.role.change_link(link.order, |status| status.region_address = theirs);
    Ok(())
}

/// `None` for a ferrokit server, which sends its credentials later, and if INFO is refused.
fn ask_redis_about_itself(link: &mut Link<'_>) -> Result<Option<RedisSource>> {
    let answer = ask(link, &["INFO"])?;
    let Some(len) = answer.strip_prefix('$').and_then(|len| len.parse::<u64>().ok()) else {
        return Ok(None);
    };
    if len > INFO_BYTES_MAX {
        return Err(refused("INFO", &answer));
    }
    let mut text = Vec::new();
    link.by_ref().take(len).read_to_end(&mut text)?;
    let text = String::from_utf8_lossy(&text);
    let fields = || text.lines().filter_map(|line| line.split_once(':'));
    let field = |wanted: &str| fields().find(|(name, _)| *name == wanted).map(|(_, value)| value);
    let id = |name| Id::parse(field(name)?.as_bytes());
    if field("ferrokit_version").is_some() {
        return Ok(None);
    }
    if field("loading") == Some("1") {
        return Err(Fault::passing("the primary is loading its data"));
    }
    let count = |value: &str| value.strip_prefix("keys=")?.split(',').next()?.parse().ok();
    let left_offset =
        field("second_repl_offset").and_then(|it| it.parse::<u64>().ok()?.checked_sub(1));
    let left_at = id("master_replid2").zip(left_offset);
    Ok(Some(RedisSource {
        run: id("run_id").unwrap_or_default(),
        stream: id("master_replid").unwrap_or_default(),
        left_at: left_at.map(|(stream, offset)| RedisPosition { stream, offset }),
        replica_offset: field("slave_repl_offset").and_then(|it| it.parse().ok()),
        keys: Some(fields().filter_map(|(_, value)| count(value)).fold(0, u64::saturating_add)),
    }))
}

fn ask_for_sync(link: &mut Link<'_>, own: &Incumbent) -> Result<String> {
    if link.order.is_starting {
        return ask(link, &["PSYNC", "?", "-1", "CATCHUP"]);
    }
    if let Some(failover) = &link.order.failover {
        let (stream, next) = match failover.progress {
            Some(Progress::Redis { stream, offset, .. }) => (stream, (offset + 1).to_string()),
            _ => (link.services.state.stream.status().own.id, "-1".to_owned()),
        };
        return ask(link, &["PSYNC", &stream.to_string(), &next, "FAILOVER"]);
    }
    match own.progress {
        Some(Progress::Redis { stream, offset, .. }) => {
            ask(link, &["PSYNC", &stream.to_string(), &offset.saturating_add(1).to_string()])
        }
        _ => ask(link, &["PSYNC", "?", "-1"]),
    }
}
