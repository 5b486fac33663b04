//! What `redis-cli --rdb` gets.

use std::io::{BufRead, BufReader, Read};

use super::{add_library, assert_equal, fill, load};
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
