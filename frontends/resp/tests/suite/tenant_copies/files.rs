//! One tenant is exported, imported, and restored to a moment.

use ferrokit_archive::time;
use ferrokit_engine::UnixMillis;

use super::{HYBRIDLOG, LSM, Node, expect_error, fill, run};
use crate::support::{command, server_millis, until};

impl Node {
    /// Runs a tool in the server's directory, and returns what it says.
    pub(super) fn tool(&self, words: &str) -> Result<String, String> {
        let mut command = command(&Vec::from_iter(words.split(' ')));
        let output = command.current_dir(self.directory.path()).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }
}

/// A stopped server, with the data of `shop` in `shop.rdb`.
fn exported(engine: &str) -> Node {
    let mut node = Node::with_tenants(engine, "");
    fill(&mut node.client(), "default");
    fill(&mut node.login("shop"), "shop");
    fill(&mut node.login("blog"), "blog");
    run(&mut node.login("shop"), "MOVE {b}hash 1");
    node.order("TENANT DROP idle");
    node.process = None;
    node.tool(&format!("export shop.rdb --tenant shop --engine {engine}")).unwrap();
    node
}

#[test]
fn the_tools_copy_one_tenant_and_leave_the_others() {
    for engine in [HYBRIDLOG, LSM] {
        let mut node = exported(engine);
        let tool = |words: &str| node.tool(&format!("{words} --engine {engine}"));
        assert!(tool("export all.rdb").unwrap().contains("left out: tenants (2)"));
        assert!(tool("export idle.rdb --tenant idle").unwrap_err().contains("no such tenant"));
        assert!(tool("import all.rdb --tenant shop").unwrap_err().contains("exists already"));
        tool("import shop.rdb --tenant idle").unwrap();
        tool("import all.rdb --tenant blog --replace").unwrap();
        node.restart();
        assert!(node.contents("idle") == node.contents("shop"));
        assert_eq!(node.login("idle").ask("FCALL mark 0").text(), "shop");
        assert_eq!(node.login("blog").ask("GET {b}string").text(), "default");
        assert_eq!(node.ask("DBSIZE").integer(), 3);
    }
}

#[test]
fn an_import_that_fails_changes_nothing() {
    let mut node = exported(HYBRIDLOG);
    let path = |name| format!("{}/{name}", node.directory.path());
    let file = std::fs::read(path("shop.rdb")).unwrap();
    std::fs::write(path("cut.rdb"), &file[..file.len() - 4]).unwrap();
    node.restart();
    node.order("TENANT ALTER blog MAXBYTES 1000");
    let mut blog = node.login("blog");
    for (arguments, error) in [
        ("blog cut.rdb REPLACE", "cut.rdb"),
        ("idle cut.rdb", "cut.rdb"),
        ("idle absent.rdb", "absent.rdb"),
        ("idle data/../shop.rdb", "without a path"),
        ("blog shop.rdb", "exists already"),
        ("blog shop.rdb REPLACE", "MAXBYTES"),
    ] {
        expect_error(node.ask(&format!("TENANT IMPORT {arguments}")), error);
    }
    expect_error(blog.ask("TENANT IMPORT idle shop.rdb"), "NOPERM");
    assert_eq!(blog.ask("GET {b}string").text(), "blog");
    assert_eq!(node.ask("TENANT LIST").array().len(), 2);
    node.order("TENANT IMPORT idle shop.rdb");
    node.restart();
    assert!(node.contents("idle") == node.contents("shop"));
}

#[test]
fn one_tenant_goes_back_to_a_moment_while_the_others_are_served() {
    let node = Node::with_tenants(HYBRIDLOG, "--archive-url archive --archive-interval 20");
    let replica = Node::start(HYBRIDLOG, "");
    replica.follow(&node);
    until("the archive has begun", || node.info("archive_oldest_time") != "0");
    let mut shop = node.login("shop");
    let mut blog = node.login("blog");
    fill(&mut shop, "shop");
    #[cfg(feature = "search")]
    run(&mut shop, "FT.CREATE titles SCHEMA title TEXT");
    let before = node.contents("shop");
    let moment = server_millis(&mut shop) + 1;
    until("the moment has passed", || server_millis(&mut shop) > moment + 10);
    run(&mut shop, "FLUSHALL");
    run(&mut blog, "SET later 1");
    node.order("TENANT ALTER shop MAXCLIENTS 9");
    until("all is archived", || node.info("archive_backlog_bytes") == "0");

    let moment = time::format(UnixMillis(moment as u64));
    let past = "--engine hybridlog:past?memory=32MiB";
    node.tool(&format!("restore --from archive --to {moment} {past}")).unwrap();
    node.tool(&format!(
        "export shop.rdb --tenant shop --format redis-8.8 --keep-module-values {past}"
    ))
    .unwrap();
    node.order("TENANT IMPORT shop shop.rdb REPLACE");
    shop.expect_end();
    assert_eq!(blog.ask("GET later").text(), "1");
    node.await_replica();
    for node in [&node, &replica] {
        assert!(node.contents("shop") == before);
        assert_eq!(node.field("shop", "maxclients").integer(), 9);
        #[cfg(feature = "search")]
        assert_eq!(node.login("shop").ask("FT._LIST").array().len(), 1);
    }
}

#[test]
fn a_start_does_not_give_the_file_of_a_tenant_to_the_default_one() {
    let source = exported(HYBRIDLOG);
    let mut node = Node::start(HYBRIDLOG, "");
    let file = format!("{}/shop.rdb", source.directory.path());
    std::fs::copy(file, format!("{}/dump.rdb", node.directory.path())).unwrap();
    node.order("TENANT IMPORT shop dump.rdb");
    node.restart();
    assert_eq!(node.ask("DBSIZE").integer(), 0);
}
