//! Tenants on one server.

#![expect(clippy::disallowed_methods, clippy::unwrap_used, reason = "tests, on real files")]

mod express;
mod isolation;
mod lifecycle;
mod logins;
mod quotas;
mod stored;
mod users;

use crate::support::*;

const OK: &str = "+OK\r\n";
/// The engines that keep data. `{}` stands for their directory.
const DURABLE: &[&str] = &["hybridlog:{}", "lsm:{}", "dash:{}", "logmap:{}", "mvcc+lsm:{}"];

/// Creates a tenant, and returns a client of it.
fn add_tenant(operator: &mut Client, name: &str, options: &str) -> Client {
    operator.check(format!("TENANT CREATE {name} {options}").trim_end(), OK);
    client_of(operator, name)
}

/// Its user has the name of the tenant.
fn client_of(operator: &mut Client, name: &str) -> Client {
    operator.check(&format!("ACL SETUSER {name} on >secret namespace:{name} ~* &* +@all"), OK);
    let mut client = Client::connect(operator.0.peer_addr().unwrap().port());
    client.check(&format!("AUTH {name} secret"), OK);
    client
}

fn field<'m>(map: &'m Value, name: &str) -> &'m Value {
    &map.array().chunks(2).find(|pair| pair[0].text() == name).unwrap()[1]
}

fn figure(operator: &mut Client, tenant: &str, name: &str) -> i64 {
    field(&operator.ask(&format!("TENANT INFO {tenant}")), name).integer()
}

fn ask(client: &mut Client, words: &[&str]) -> Value {
    client.send(&request(words));
    client.read_value()
}

/// The reply to the EXEC of a transaction of one command.
fn ask_in_multi(client: &mut Client, words: &str) -> Value {
    client.ask("MULTI");
    client.ask(words);
    client.ask("EXEC").array()[0].clone()
}

#[track_caller]
fn assert_error(reply: Value, part: &str) {
    assert!(matches!(&reply, Value::Error(text) if text.contains(part)), "{reply:?} lacks {part}");
}
