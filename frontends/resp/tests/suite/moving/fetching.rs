//! What `redis-cli --rdb` gets.

use std::io::{BufRead, BufReader, Read};

use ferrokit_engine::{KeyspaceId, block_on};
use ferrokit_redis::rdb::SaveOptions;
use ferrokit_redis::types::{TypeName, ValueType};
use ferrokit_redis::{ClientId, Store, Tally};
use ferrokit_storage::sim::SimMachine;

use super::{add_library, assert_equal, fill, load, save};
use crate::support::{Directory, TestServer, request};

fn fetch(server: &TestServer, options: &str) -> Vec<u8> {
    let mut client = server.client();
    client.check(&format!("REPLCONF capa eof rdb-only 1{options}"), "+OK\r\n");
    client.send(&request(&["SYNC"]));
    let mut input = BufReader::new(client.0);
    let length = (&mut input).lines().map(Result::unwrap).find(|line| !line.is_empty()).unwrap();
    let mut file = Vec::new();
    input.read_to_end(&mut file).unwrap();
    assert_eq!(length, format!("${}", file.len()));
    file
}

#[test]
fn a_running_server_sends_its_data_as_a_file_and_keeps_none() {
    for (engine, version, magic) in [
        ("hybridlog:{}?memory=16MiB&page=1MiB", 7.2, b"REDIS0011"),
        ("lsm:{}", 7.4, b"REDIS0012"),
        ("dash:{}", 2.8, b"REDIS0011"),
        ("memory:", 2.8, b"REDIS0011"),
    ] {
        let directory = Directory::new();
        std::fs::create_dir_all(directory.path()).unwrap();
        let server =
            TestServer::with(engine, |config| _ = config.set("dir", &directory.path()).unwrap());
        fill(&mut server.client(), version);
        let file = fetch(&server, "");
        assert!(file.starts_with(magic), "{engine}");
        let copy = TestServer::on("memory:");
        load(copy.server.store(), &file).unwrap();
        assert_equal(server.server.port(), copy.server.port());
        add_library(&mut server.client());
        let loaded =
            load(copy.server.store(), &fetch(&server, " rdb-filter-only functions")).unwrap();
        assert_eq!((loaded.keys, loaded.libraries.len()), (0, 1));
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}

/// The type that the embedded library registers.
struct TableType;

impl ValueType for TableType {
    const NAME: TypeName = TypeName::new("ferro-tbl");
}

/// An RDB file whose key `table` has more rows than fit into a page.
fn file_with_table() -> Vec<u8> {
    let host = SimMachine::new(1).host();
    let mut store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    store.register_type(TableType).unwrap();
    block_on(async {
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
        let mut table = db.write_value::<TableType>(b"table").await.unwrap();
        table.set_state(b"\x01u8\xFFBytes");
        for key in 0..100_u8 {
            table.tree_put(&[key], &[key; 200]).await.unwrap();
        }
        table.commit("table.write").await.unwrap();
    });
    save(&store, SaveOptions { keeps_module_values: true, ..SaveOptions::default() }).0
}

#[test]
fn a_table_of_the_library_is_copied_dumped_and_sent() {
    let directory = Directory::new();
    std::fs::create_dir_all(directory.path()).unwrap();
    let server =
        TestServer::with("memory:", |config| _ = config.set("dir", &directory.path()).unwrap());
    load(server.server.store(), &file_with_table()).unwrap();
    server.client().check("COPY table copied", ":1\r\n");

    let receiver = TestServer::on("memory:");
    load(receiver.server.store(), &fetch(&server, "")).unwrap();
    receiver.client().check("TYPE copied", "+ferro-tbl\r\n");
    let digest = |server: &TestServer, key: &str| {
        let script = "return redis.sha1hex(redis.call('dump', KEYS[1]))";
        let mut client = server.client();
        client.send(&request(&["EVAL", script, "1", key]));
        client.read_value()
    };
    let original = digest(&server, "table");
    assert_eq!(original.text().len(), 40);
    assert_eq!(digest(&receiver, "copied"), original);
}
