//! `import`, `export`, and the file that is loaded at the start.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use super::{add_library, assert_equal, filled, fixture, printed};
use crate::cdc::entries;
use crate::support::{ChildServer, Directory, command, refusal_of, until};

/// A working directory, whose store has the default name.
pub(super) struct Place(Directory);

impl Place {
    pub(super) fn with(files: &[(&str, &[u8])]) -> Self {
        let place = Self(Directory::new());
        std::fs::create_dir_all(place.0.path()).unwrap();
        for (name, bytes) in files {
            let path = place.path(name);
            std::fs::create_dir_all(path.rsplit_once('/').unwrap().0).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
        place
    }

    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.0.path())
    }

    #[track_caller]
    pub(super) fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.path(name)).unwrap()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        std::fs::exists(self.path(name)).unwrap()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
        command.current_dir(self.0.path()).stdout(Stdio::piped());
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).output().unwrap()
    }

    #[track_caller]
    pub(super) fn expect(&self, line: &str, code: i32, part: &str) {
        let text = printed(&self.run(line), code);
        assert!(text.contains(part), "{text}");
    }

    #[track_caller]
    pub(super) fn expect_no_start(&self, options: &str, part: &str) {
        let line = refusal_of(self.command(&format!("{options} --port 0 --loglevel warning")));
        assert!(line.contains(part), "{line}");
    }

    pub(super) fn serve(&self, options: &str) -> ChildServer {
        ChildServer::of(self.command(&format!("{options} --port 0 --workers 1")))
    }
}

#[test]
fn what_is_imported_is_served_and_exported() {
    let expected = filled("memory:", 7.4);
    add_library(&mut expected.client());
    let place =
        Place::with(&[("in.rdb", &fixture("valkey-9.1")), ("import", b"engine lsm:second")]);
    place.expect("import in.rdb", 0, "imported 28 keys and 1 libraries");
    place.expect("import in.rdb", 1, "the store has keys");
    let server = place.serve("");
    assert_equal(expected.server.port(), server.port);
    server.client().check("FCALL answer 0", ":42\r\n");
    place.expect("export out.rdb", 1, "stop the server");
    server.kill();

    std::fs::write(place.path("out.rdb"), "earlier").unwrap();
    place.expect("export out.rdb", 1, "key \"session\": fields of the hash have expiries");
    assert_eq!(std::fs::read(place.path("out.rdb")).unwrap(), b"earlier");
    assert_eq!(std::fs::read_dir(place.0.path()).unwrap().count(), 4, "a file is left over");
    place.expect("export out.rdb --skip-unsupported", 0, "left out 2 keys");
    assert!(std::fs::read(place.path("out.rdb")).unwrap().starts_with(b"REDIS0011"));

    let mut export = place.command("export - --format redis").spawn().unwrap();
    let mut import = place.command("import - ./import");
    printed(&import.stdin(export.stdout.take().unwrap()).output().unwrap(), 0);
    assert!(export.wait().unwrap().success());
    assert_equal(expected.server.port(), place.serve("./import").port);
}

#[test]
fn a_feed_goes_on_after_an_export_and_an_import() {
    let place = Place::with(&[("import", b"engine lsm:second")]);
    let server = place.serve("--appendfsync always");
    server.client().check("CDC.CREATE feed PREFIX k", "+OK\r\n");
    server.client().check("SET k 1", "+OK\r\n");
    server.client().check("XLEN feed", ":1\r\n");
    server.kill();
    place.expect("export out.rdb", 0, "2 keys");
    place.expect("import out.rdb ./import", 0, "2 keys");

    let server = place.serve("./import");
    let mut client = server.client();
    until("the snapshot has ended", || entries(&mut client).len() == 4);
    client.check("SET k 2", "+OK\r\n");
    let entries = entries(&mut client);
    assert!(entries.iter().map(|entry| &entry["op"]).eq(["c", "t", "r", "m", "u"]));
    assert!(entries.is_sorted_by_key(|entry| entry["tx"].parse::<u64>().unwrap()));
}

#[cfg(feature = "search")]
#[test]
fn indexes_come_from_redis_and_survive_an_export() {
    let file = include_bytes!("../../../../../modules/search/tests/fixtures/redis-stack-7.4.rdb");
    let place = Place::with(&[("in.rdb", file)]);
    place.expect("import in.rdb", 0, "imported 2 keys");
    place.expect("export out.rdb --keep-module-values", 0, "exported 2 keys");
    place.expect("import out.rdb --engine lsm:second", 0, "imported 2 keys");
    let server = place.serve("--engine lsm:second");
    server.client().check("FT.SEARCH library junge NOCONTENT", "*2\r\n:1\r\n$6\r\nbook:1\r\n");
}

#[test]
fn a_failed_import_leaves_an_empty_store() {
    let mut damaged = fixture("redis-7.2");
    *damaged.last_mut().unwrap() ^= 1;
    let library = b"REDIS0011\xF5\x0F#!lua name=bad\n\x00\x01k\x01v\xFF\0\0\0\0\0\0\0\0";
    // The key `m` has a value without items, of a module's type whose name is nine times `A`.
    let module = b"REDIS0011\x00\x01k\x01v\x07\x01m\x00\x00\xFF\0\0\0\0\0\0\0\0";
    let place = Place::with(&[("damaged", &damaged), ("module", module), ("library", library)]);
    place.expect("import absent", 1, "absent");
    assert!(!place.has("ferrokit-data"));
    place.expect(
        "import damaged",
        1,
        &format!("damaged at offset {}: the checksum", damaged.len() - 8),
    );
    place.expect("import module", 1, "database 0, key \"m\": it has the type");
    place.expect("import library", 1, "the library \"#!lua name=bad\" does not load");
    place.expect("import module --engine memory:", 1, "keeps nothing");
    place.expect("export out.rdb", 0, "exported 0 keys and 0 libraries");
    place.expect("import module --skip-unsupported", 0, "left out 1 key");
}

#[test]
fn a_killed_import_is_undone_by_the_next_start() {
    let place = Place::with(&[]);
    let mut import = place.command("import -").stdin(Stdio::piped()).spawn().unwrap();
    let mut input = import.stdin.take().unwrap();
    input.write_all(b"REDIS0011").unwrap();
    // Far more than the pipe and a batch hold, so most keys are in the store.
    for number in 0..20_000 {
        input.write_all(format!("\0\x08{number:08}\x3F{:63}", "").as_bytes()).unwrap();
    }
    import.kill().unwrap();
    import.wait().unwrap();
    place.expect("export out.rdb", 1, "only a part of an import");
    let server = place.serve("");
    assert!(server.log.contains("a load was interrupted"), "{}", server.log);
    assert_eq!(server.client().scan(""), [""; 0]);
}

#[test]
fn a_dump_beside_a_new_store_is_loaded_once() {
    let place = Place::with(&[("dump.rdb", &fixture("redis-7.2"))]);
    let server = place.serve("");
    let mut client = server.client();
    client.check("GET text", "$5\r\nhello\r\n");
    client.check("FCALL answer 0", ":42\r\n");
    client.check("FUNCTION FLUSH", "+OK\r\n");
    client.check("FLUSHALL", "+OK\r\n");
    server.kill();
    assert!(place.has("dump.rdb"));
    place.serve("").client().check("EXISTS text", ":0\r\n");

    let server = place.serve("--engine lsm:other --dbfilename dump.rdb");
    server.client().check("EXISTS text", ":1\r\n");
    server.client().check("SAVE", "+OK\r\n");
    assert_eq!(place.read("dump.rdb"), fixture("redis-7.2"));
}

#[test]
fn a_dump_is_not_loaded_into_a_store_that_has_had_data() {
    let place = Place::with(&[]);
    place.serve("").client().check("SET own 1", "+OK\r\n");
    std::fs::write(place.path("dump.rdb"), fixture("redis-7.2")).unwrap();
    let server = place.serve("");
    assert_eq!(server.client().scan(""), ["own"]);
    server.client().check("FLUSHALL", "+OK\r\n");
    server.kill();
    assert_eq!(place.serve("").client().scan(""), [""; 0]);
}

#[test]
fn a_damaged_dump_ends_the_server() {
    let place = Place::with(&[("dump.rdb", &fixture("redis-7.2")[..5000])]);
    let mut server = place.command("--port 0").spawn().unwrap();
    until("the server ends", || server.try_wait().unwrap().is_some());
    let text = printed(&server.wait_with_output().unwrap(), 1);
    assert!(text.contains("dump.rdb: the file is cut off at offset 5000"), "{text}");
}
