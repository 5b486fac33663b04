//! A server with every kind of state goes through every kind of copy. `docs/reference/state.md`
//! comes from the declarations that this checks. The scripts for Redis check its column.

use std::process::Stdio;

use ferrokit_server_core::commands::seams::{Copies, Kept};
use ferrokit_testing::generated_page;

use super::deployment::{Deployment, tool};
use crate::pipelines::order;
use crate::regions;
use crate::site::Site;
use crate::support::{Directory, command, request, until};

const LIBRARY: &str =
    "#!lua name=shop\nredis.register_function('answer', function() return 42 end)";
const REGION: &str = "--region eu";
const ROUTE: &str =
    "--federation-upstreams old=redis://127.0.0.1:1 --federation-routes default/o:*=old";

/// For each kind of state: a request, and a part of its answer that only a server with it gives.
const PROBES: &[(&str, &str, &str)] = &[
    ("function_libraries", "FUNCTION LIST", "answer"),
    ("definitions_of_modules", "FT._LIST", "prices"),
    ("prefixes_on_upstreams", "INFO federation", "upstream_old"),
    ("records_of_regions", "INFO state", "records_of_regions:count=1"),
    ("feeds", "CDC.LIST", "changes"),
    ("pipelines", "PIPELINE.LIST", "mover"),
    ("tenants", "TENANT LIST", "shop"),
    ("users_of_tenants", "ACL USERS", "clerk"),
];

fn kept_by(site: &Site) -> Vec<Kept> {
    Kept::all_in(site.client().ask("INFO state").text())
}

fn fill(deployment: &Deployment) -> Vec<Kept> {
    let orders = "SET k:1 1; FT.CREATE prices PREFIX 1 k: SCHEMA n NUMERIC; CDC.CREATE changes PREFIX k:; \
        PIPELINE.CREATE mover FROM {s}in TO STREAM {s}out; TENANT CREATE shop";
    orders.split("; ").for_each(|words| order(&mut deployment.client(), words));
    for site in &deployment.primaries {
        let mut client = site.client();
        client.send(&request(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]));
        assert_eq!(client.read_value().text(), "shop");
        order(&mut client, "ACL SETUSER clerk on nopass namespace:shop");
        until("the server has every kind of state", || kept_by(site).iter().all(|it| it.count > 0));
    }
    kept_by(deployment.entry())
}

/// A copy has just what the declarations promise.
#[track_caller]
fn check(all: &[Kept], kind: Copies, copy: &Site) {
    for kept in all {
        let (_, words, part) = PROBES.iter().find(|it| it.0 == kept.name).expect("it has a probe");
        let has_it = || format!("{:?}", copy.client().ask(words)).contains(part);
        let what = format!("{kind:?} has {} as declared", kept.name);
        until(&what, || has_it() == kept.copied_by.contains(kind));
    }
}

#[test]
fn each_copy_of_a_server_has_what_is_declared() {
    let archive = Directory::new();
    let archiving = format!("--archive-url {} --archive-interval 20", archive.path());
    let deployment = Deployment::single(&format!("{REGION} {ROUTE} {archiving}"));
    let original = deployment.entry();
    let all = fill(&deployment);

    let replica = Site::new("");
    replica.follow(original);
    check(&all, Copies::STORE, &replica);
    check(&all, Copies::STORE, deployment.restored("").0.entry());
    until("all is archived", || {
        original.info("archive_oldest_time") != "0" && original.info("archive_backlog_bytes") == "0"
    });
    let of_archive = Site::prepared("", |directory| {
        tool(&format!(
            "restore --to latest --from {} --engine hybridlog:{directory}/data",
            archive.path()
        ));
    });
    check(&all, Copies::STORE, &of_archive);

    let of_file = Site::prepared(REGION, |directory| {
        let store = original.save();
        let told = tool(&format!("export {directory}/dump.rdb --engine hybridlog:{store} {ROUTE}"));
        assert!(told.contains(&Kept::left_out(&all, Copies::FILE).unwrap()), "{told}");
        assert!(told.contains("only ferrokit reads: definitions of modules"), "{told}");
    });
    check(&all, Copies::FILE, &of_file);

    let region = Site::new("--region us");
    assert_eq!(regions::add(&mut region.client(), original.port(), "").text(), "OK");
    regions::await_exchange(&mut region.client(), &mut original.client());
    check(&all, Copies::REGION, &region);
}

#[test]
fn the_backup_of_a_cluster_has_what_is_declared() {
    let original = Deployment::cluster(&format!("{REGION} {ROUTE}"));
    let all = fill(&original);
    let (copy, told) = original.restored(&original.entry().options.replace(ROUTE, ""));
    assert!(told.contains(&Kept::left_out(&all, Copies::CLUSTER_BACKUP).unwrap()), "{told}");
    copy.primaries.iter().for_each(|site| check(&all, Copies::CLUSTER_BACKUP, site));
}

#[test]
fn a_comparison_names_each_kind_that_one_side_lacks() {
    let original = Deployment::single(&format!("{REGION} {ROUTE} --federation-partial-reads yes"));
    let all = fill(&original);
    let empty = Site::new("");
    let [one, other] = [original.entry(), &empty].map(|it| format!("127.0.0.1:{}", it.port()));
    let output = command(&["compare", &one, &other]).stdout(Stdio::piped()).output().unwrap();
    let [shown, told] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(told.contains(&Kept::left_out(&all, Copies::COMPARE).unwrap()), "{told}");
    let differences =
        ["library \"shop\"", "index \"prices\"", "feed \"changes\"", "pipeline \"mover\""];
    assert!(differences.iter().all(|it| shown.contains(it)), "{shown}");
    let compared = all.iter().filter(|it| it.copied_by.contains(Copies::COMPARE));
    assert_eq!(compared.count(), differences.len());
}

#[test]
fn the_reference_of_state_is_current() {
    let mut page = HEAD.to_owned();
    for kept in kept_by(&Site::new("")) {
        let cell = |copy| if kept.copied_by.contains(copy) { "yes" } else { "no" };
        let cells = Vec::from_iter(Copies::all().iter().map(cell)).join(" | ");
        page += &format!("| {} | {cells} |\n", kept.name.replace('_', " "));
    }
    generated_page::check("state.md", &page);
}

const HEAD: &str = "# What each copy has

<!-- Generated from the declarations: FERROKIT_WRITE_DOCS=1 cargo test -p ferrokit-server --test suite reference -->

Every [copy](../copies.md#what-a-copy-has) has the keys of the default tenant; a region has the shared ones. The definitions of modules are those of search: indexes, aliases and dictionaries.

| state | a replica, checkpoint or archive | `cluster-backup` | an RDB file in ferrokit | Redis or Valkey | another region | `compare` |
|---|---|---|---|---|---|---|
";
