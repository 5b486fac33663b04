//! The examples of `docs/library-tables.md`.

use ferrokit::TableDefinition;
use ferrokit::table::Json;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct User {
    name: String,
    email: String,
}

const USERS: TableDefinition<u64, User, Json> = TableDefinition::new("users");

fn main() -> ferrokit::Result<()> {
    let kv = ferrokit::blocking::open("lsm:./data")?;
    let users = kv.open_table(USERS)?;

    let ada = User { name: "Ada".into(), email: "ada@example.com".into() };
    users.insert(1, &ada)?;
    if let Some(user) = users.get(1)? {
        println!("{} has the address {}", user.name, user.email);
    }
    for row in users.range(1..100).rev() {
        let (id, user) = row?;
        println!("{id}: {user:?}");
    }
    kv.close()
}

async fn tour() -> ferrokit::Result<()> {
    let kv = ferrokit::open("memory:").await?;

    const VISITS: TableDefinition<String, u32> = TableDefinition::new("visits");

    let visits = kv.open_table(VISITS).await?;
    visits.insert_many([("/", 10), ("/docs", 4), ("/docs/tables", 1)]).await?;
    let count = visits.update("/docs", |count| Some(count.unwrap_or(0) + 1)).await?;
    assert_eq!(count, Some(5));

    const READINGS: TableDefinition<(String, i64), f64> = TableDefinition::new("readings");

    let readings = kv.open_table(READINGS).await?;
    readings.insert(("hall", -60), 19.5).await?;
    readings.insert(("hall", 0), 20.0).await?;
    readings.insert(("roof", 0), 4.5).await?;

    let mut rows = readings.range(("hall", -100)..("hall", 100));
    while let Some(row) = rows.next().await {
        let ((room, second), degrees) = row?;
        println!("{room} had {degrees} degrees at {second}");
    }

    let latest = readings.prefix(("hall",)).rev().limit(1).to_vec().await?;
    assert_eq!(latest, [(("hall".to_owned(), 0), 20.0)]);
    assert_eq!(visits.prefix("/docs").to_vec().await?.len(), 2);

    const BY_EMAIL: TableDefinition<String, u64> = TableDefinition::new("users by email");

    let user = &User { name: "Bob".into(), email: "bob@example.com".into() };
    let registration = kv.transact(|txn| async move {
        let is_free = txn.table(BY_EMAIL).insert_new(&user.email, 2).await?;
        if is_free {
            txn.table(USERS).insert(2, user).await?;
        }
        Ok(is_free)
    });
    assert!(registration.await?);

    let moment = kv.read_only().await?;
    kv.table(USERS).remove(2).await?;
    assert_eq!(moment.table(USERS).keys().to_vec().await?, [2]);

    for table in kv.tables().await? {
        println!("{} has {} rows of {}", table.name, table.len, table.value_type);
    }
    assert!(kv.drop_table("readings").await?);

    const WIDE_VISITS: TableDefinition<String, u64> = TableDefinition::new("visits");

    let error = kv.open_table(WIDE_VISITS).await.unwrap_err();
    assert_eq!(error.kind(), ferrokit::ErrorKind::TableTypeMismatch);

    kv.transact(|txn| async move {
        let rows = txn.table(VISITS).iter().to_vec().await?;
        txn.drop_table(VISITS).await?;
        let widened = rows.into_iter().map(|(page, count)| (page, u64::from(count)));
        txn.table(WIDE_VISITS).insert_many(widened).await
    })
    .await?;

    assert_eq!(kv.table(WIDE_VISITS).get("/").await?, Some(10));
    kv.close().await
}

async fn own_types() -> ferrokit::Result<()> {
    let kv = ferrokit::open("memory:").await?;

    use ferrokit::table::{CodecError, Key};

    struct Seat {
        row: char,
        number: u16,
    }

    impl Key for Seat {
        fn type_name() -> String {
            "Seat".to_owned()
        }

        fn encode(&self, out: &mut Vec<u8>) {
            self.row.encode(out);
            self.number.encode(out);
        }

        fn decode(input: &mut &[u8]) -> Result<Self, CodecError> {
            Ok(Self { row: Key::decode(input)?, number: Key::decode(input)? })
        }
    }

    const GUESTS: TableDefinition<Seat, String> = TableDefinition::new("guests");
    kv.table(GUESTS).insert(&Seat { row: 'C', number: 12 }, "Ada").await?;

    use std::net::IpAddr;

    struct AsText;

    impl ferrokit::table::Codec<IpAddr> for AsText {
        fn type_name() -> String {
            "AsText<IpAddr>".to_owned()
        }

        fn encode(address: &IpAddr) -> Result<Vec<u8>, CodecError> {
            Ok(address.to_string().into_bytes())
        }

        fn decode(bytes: &[u8]) -> Result<IpAddr, CodecError> {
            Ok(str::from_utf8(bytes)?.parse()?)
        }
    }

    const HOSTS: TableDefinition<String, IpAddr, AsText> = TableDefinition::new("hosts");
    kv.table(HOSTS).insert("localhost", IpAddr::from([127, 0, 0, 1])).await?;

    assert_eq!(kv.table(GUESTS).first().await?.unwrap().0.number, 12);
    assert!(kv.table(HOSTS).get("localhost").await?.unwrap().is_loopback());
    kv.close().await
}

#[test]
fn the_examples_run() {
    crate::in_new_directory(|_| main().unwrap());
    super::run(tour());
    super::run(own_types());
}
