//! [`Filter`]: which clients CLIENT LIST shows, and CLIENT KILL disconnects.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use ferrokit_protocol::{Keyword, parse_integer, shown};
use ferrokit_redis::{Refusal, Result};

use crate::clients::address::Address;
use crate::clients::client::{Client, ClientFlags};
use crate::commands::context::Context;
use crate::configuration::settings::output_limits::Class;

/// The letters of the field `flags` in Valkey. No client here has some of them.
const FLAG_LETTERS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";

type Test<'f> = Box<dyn Fn(&Client) -> bool + 'f>;

/// Tests that a client must all pass.
#[derive(Default)]
pub(super) struct Filter<'f> {
    /// By the name of the option. As in Redis, a repeated option has its last value.
    tests: BTreeMap<Vec<u8>, Test<'f>>,
    /// SKIPME.
    pub(super) spares_self: Option<bool>,
}

impl<'f> Filter<'f> {
    /// Only the client with this address passes.
    pub(super) fn of_peer(address: &'f [u8]) -> Self {
        let test: Test<'f> = Box::new(move |client| client.peer.to_string().as_bytes() == address);
        Self { tests: BTreeMap::from([(b"addr".to_vec(), test)]), spares_self: Some(false) }
    }

    /// Parses options and their values. `check_id` gets each id, or `None` if the first is no number.
    pub(crate) fn parse(
        cx: &Context<'f>,
        check_id: fn(Option<i64>) -> Result<i64>,
    ) -> Result<Self> {
        let mut filter = Self::default();
        let mut next = 2;
        while let Some(option) = cx.args.get(next).map(Keyword::of) {
            let option = option.as_slice();
            let value = cx.args.get(next + 1).ok_or(Refusal::SYNTAX)?;
            next += 2;
            if option == b"skipme" {
                filter.spares_self = Some(cx.is_first_of(next - 1, ["yes", "no"])?);
                continue;
            }
            let negated = option.strip_prefix(b"not-");
            let test: Test<'f> = match negated.unwrap_or(option) {
                b"id" => {
                    let further = cx.args.from(next).map_while(parse_integer).map(Some);
                    let ids = [parse_integer(value)].into_iter().chain(further).map(check_id);
                    let ids = ids.collect::<Result<Vec<i64>>>()?;
                    next += ids.len() - 1;
                    Box::new(move |client| ids.contains(&client.id.cast_signed()))
                }
                b"maxage" | b"idle" if negated.is_some() => return Err(Refusal::SYNTAX),
                name => test_of(cx, name, value)?,
            };
            let is_negated = negated.is_some();
            filter
                .tests
                .insert(option.to_vec(), Box::new(move |client| test(client) != is_negated));
        }
        Ok(filter)
    }

    pub(crate) fn admits(&self, client: &Client, own_id: u64) -> bool {
        let is_spared = self.spares_self == Some(true) && client.id == own_id;
        !is_spared && self.tests.values().all(|test| test(client))
    }
}

fn test_of<'f>(cx: &Context<'f>, option: &[u8], value: &'f [u8]) -> Result<Test<'f>> {
    let is = move |text: String| text.as_bytes() == value;
    let now = cx.services.instance.uptime();
    Ok(match option {
        b"addr" => Box::new(move |client| is(client.peer.to_string())),
        b"laddr" => Box::new(move |client| is(client.local.to_string())),
        b"ip" => {
            Box::new(move |it| matches!(it.peer, Address::Tcp(peer) if is(peer.ip().to_string())))
        }
        b"name" => Box::new(move |client| is(client.identity().name)),
        b"lib-name" => Box::new(move |client| is(client.identity().library_name)),
        b"lib-ver" => Box::new(move |client| is(client.identity().library_version)),
        b"type" => {
            let class = client_type(value)?;
            Box::new(move |client| client.listed_class() == class)
        }
        b"user" => {
            let user = cx.services.access.users.get(value);
            let own = cx.session.tenant_name();
            let user = user.filter(|it| own.is_none() || it.permissions().tenant() == own);
            let user = user.ok_or_else(|| error(format!("No such user '{}'", shown(value))))?;
            Box::new(move |client| client.belongs_to(&user))
        }
        b"maxage" => {
            let secs = seconds("maxage", value)?;
            Box::new(move |client| now.saturating_sub(client.connected_at) >= secs)
        }
        b"idle" => {
            let secs = seconds("idle", value)?;
            Box::new(move |it| {
                now.saturating_sub(it.last_active_at.load(Ordering::Relaxed)) >= secs
            })
        }
        b"db" => {
            let last = cx.services.store().databases() - 1;
            let number = u32::try_from(integer("DB", value)?).ok().filter(|it| *it <= last);
            let number =
                number.ok_or_else(|| error(format!("DB number should be between 0 and {last}")))?;
            Box::new(move |client| client.database.load(Ordering::Relaxed) == number)
        }
        b"flags" => {
            check_letters("flags", value, FLAG_LETTERS)?;
            Box::new(move |it| value.iter().all(|letter| it.letters().as_bytes().contains(letter)))
        }
        b"capa" => {
            check_letters("capa", value, b"r")?;
            Box::new(move |client| value.is_empty() || client.is(ClientFlags::FOLLOWS_REDIRECTS))
        }
        _ => return Err(Refusal::SYNTAX),
    })
}

fn error(why: String) -> Refusal {
    Refusal::Text(format!("ERR {why}").into())
}

/// Parses a type of clients. It is a class of clients, or `None` for the link to the primary.
fn client_type(name: &[u8]) -> Result<Option<Class>> {
    if name.eq_ignore_ascii_case(b"master") || name.eq_ignore_ascii_case(b"primary") {
        return Ok(None);
    }
    let class = Class::from_name(name);
    class.map(Some).ok_or_else(|| error(format!("Unknown client type '{}'", shown(name))))
}

fn integer(option: &str, value: &[u8]) -> Result<i64> {
    parse_integer(value).ok_or_else(|| error(format!("{option} is not an integer or out of range")))
}

fn seconds(option: &str, value: &[u8]) -> Result<u64> {
    let secs = u64::try_from(integer(option, value)?).ok().filter(|secs| *secs > 0);
    secs.ok_or_else(|| error(format!("{option} should be greater than 0")))
}

fn check_letters(option: &str, value: &[u8], known: &[u8]) -> Result<()> {
    if value.iter().all(|letter| known.contains(letter)) {
        return Ok(());
    }
    Err(error(format!("Unknown {option} found in the provided filter: {}", shown(value))))
}
