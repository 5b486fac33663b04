//! Each pair of features works, or says that it does not. `docs/reference/pairs.md` has the outcomes.

use std::sync::Mutex;

use ferrokit_testing::generated_page;

use super::deployment::Deployment;
use crate::pipelines::order;
use crate::regions;
use crate::site::Site;
use crate::support::{Client, Value, until};

/// How the servers are run. [`try_pair`] knows each of these.
const SETTINGS: [&str; 6] = ["cluster", "failover", "restore", "regions", "tenant", "federation"];

/// What an application does. All its keys begin with `p:`, and semicolons separate commands.
struct Use {
    name: &'static str,
    setup: &'static str,
    writes: &'static str,
    /// A request, and a part of its answer.
    check: (&'static str, &'static str),
}

/// Every pair does this too.
const PLAIN: Use =
    Use { name: "", setup: "", writes: "HSET p:hash n 1", check: ("HKEYS p:hash", "\"n\"") };
const FEED: &str = "feed";
const USES: [Use; 9] = [
    Use { name: FEED, setup: "CDC.CREATE feed PREFIX p:", writes: "", check: ("CDC.LIST", "feed") },
    Use {
        name: "pipeline",
        setup: "PIPELINE.CREATE p FROM p:{s}in TO STREAM p:{s}out",
        writes: "XADD p:{s}in * carried 1",
        check: ("XRANGE p:{s}out - +", "carried"),
    },
    Use {
        name: "whole values",
        setup: "CDC.CREATE changes PREFIX p:hash; PIPELINE.CREATE w FROM changes TO STREAM whole WHOLE YES",
        writes: "",
        check: ("XRANGE whole - +", "after.n"),
    },
    Use {
        name: "search",
        setup: "FT.CREATE index PREFIX 1 p: SCHEMA n NUMERIC",
        writes: "",
        check: ("FT.SEARCH index * NOCONTENT", "p:hash"),
    },
    Use {
        name: "JSON",
        setup: "",
        writes: "JSON.SET p:document $ [70]; JSON.NUMINCRBY p:document $[0] 7",
        check: ("JSON.GET p:document", "[77]"),
    },
    Use {
        name: "time series",
        setup: "",
        writes: "TS.ADD p:series 1 2 LABELS unit watt",
        check: ("TS.QUERYINDEX unit=watt", "p:series"),
    },
    Use {
        name: "graph",
        setup: "",
        writes: "GRAPH.QUERY p:graph CREATE(:A{n:7777})",
        check: ("GRAPH.RO_QUERY p:graph MATCH(a)RETURN(a.n)", "Integer(7777)"),
    },
    Use {
        name: "field expiry",
        setup: "",
        writes: "HSET p:login token 1; HEXPIREAT p:login 4000000000 FIELDS 1 token",
        check: ("HEXPIRETIME p:login FIELDS 1 token", "4000000000"),
    },
    Use {
        name: "script",
        setup: "",
        writes: "EVAL return(redis.call('INCRBY',KEYS[1],7777)) 1 p:counter",
        check: ("GET p:counter", "7777"),
    },
];

/// Why a pair does not work: the code of an error, or `local`.
type Outcome = Result<(), String>;

fn commands(text: &str) -> impl Iterator<Item = &str> {
    text.split("; ").filter(|words| !words.is_empty())
}

fn send(client: &mut Client, text: &str) -> Outcome {
    commands(text).try_for_each(|words| match client.ask(words) {
        Value::Error(text) => Err(code_of(&text)),
        _ => Ok(()),
    })
}

fn code_of(error: &str) -> String {
    format!("`{}`", error.split(' ').next().unwrap())
}

fn try_pair(pair: [&str; 2]) -> Outcome {
    let has = |name| pair.contains(&name);
    let uses = Vec::from_iter(USES.iter().filter(|it| has(it.name)).chain([&PLAIN]));
    let upstream = has("federation").then(|| Site::new(""));
    let tenant = if has("tenant") { "shop" } else { "default" };
    let routes = upstream.as_ref().map_or(String::new(), |it| {
        let url = format!("up=redis://127.0.0.1:{}?scripts=all", it.port());
        format!("--federation-upstreams {url} --federation-routes {tenant}/p:*=up")
    });
    let options = format!("{routes} {}", if has("regions") { "--region eu" } else { "" });
    let deploy = if has("cluster") { Deployment::cluster } else { Deployment::single };
    let mut deployment = deploy(&options);
    if has("tenant") {
        add_tenant(&deployment);
    }
    let other_region = has("regions").then(|| add_region(&deployment, &routes));
    if has("tenant") && has("regions") {
        let state = deployment.client().ask("INFO state");
        let line = state.text().lines().find(|it| it.starts_with("state_tenants:count=1"));
        assert!(line.unwrap().contains("region"));
        return Err("local".to_owned());
    }

    let log_in = |deployment: &Deployment| {
        let mut client = deployment.client();
        if has("tenant") {
            until("the tenant's user is there", || send(&mut client, "AUTH clerk secret").is_ok());
        }
        client
    };
    uses.iter().try_for_each(|it| send(&mut log_in(&deployment), it.setup))?;
    let mut writer = other_region.as_ref().map_or_else(|| log_in(&deployment), Site::client);
    uses.iter().try_for_each(|it| send(&mut writer, it.writes))?;
    if has("failover") {
        deployment.fail_over();
    }
    if has("restore") {
        deployment = deployment.restored(&deployment.entry().options).0;
        order(&mut deployment.client(), "ATTACH");
    }
    let client = &mut log_in(&deployment);
    uses.iter().try_for_each(|it| await_answer(client, it.check, pair))?;
    if has(FEED) {
        let words = uses.iter().flat_map(|it| it.writes.split([' ', ';']));
        words.filter(|word| word.starts_with("p:")).for_each(|key| await_entry(client, key, pair));
    }
    Ok(())
}

fn add_tenant(deployment: &Deployment) {
    order(&mut deployment.client(), "TENANT CREATE shop");
    for site in &deployment.primaries {
        let client = &mut site.client();
        order(client, "ACL SETUSER clerk on >secret namespace:shop ~* &* +@all");
        until("it is stored", || client.ask("INFO state").text().contains("of_tenants:count=1"));
    }
}

fn add_region(deployment: &Deployment, options: &str) -> Site {
    let other = Site::new(&format!("--region us {options}"));
    assert_eq!(regions::add(&mut other.client(), deployment.entry().port(), "").text(), "OK");
    for site in &deployment.primaries {
        regions::await_exchange(&mut site.client(), &mut other.client());
    }
    other
}

fn await_answer(client: &mut Client, (words, part): (&str, &str), pair: [&str; 2]) -> Outcome {
    let mut outcome = Ok(());
    until(&format!("{words} has {part} with {pair:?}"), || match client.ask(words) {
        Value::Error(text) if text.starts_with("CROSSSERVER") => {
            outcome = Err(code_of(&text));
            true
        }
        Value::Error(_) => false,
        reply => format!("{reply:?}").contains(part),
    });
    outcome
}

fn await_entry(client: &mut Client, key: &str, pair: [&str; 2]) {
    until(&format!("the feed has {key} with {pair:?}"), || {
        let parts = client.ask("CDC.PARTS feed");
        let mut read = |part: &Value| client.ask(&format!("XRANGE {} - +", part.text()));
        parts.array().iter().any(|part| format!("{:?}", read(part)).contains(key))
    });
}

#[test]
fn the_reference_of_pairs_is_current() {
    let names = Vec::from_iter(SETTINGS.into_iter().chain(USES.iter().map(|it| it.name)));
    let rows = Mutex::new(names.iter().map(|name| format!("| {name} |")).collect::<Vec<_>>());
    let untried = Mutex::new(1..names.len());
    let try_rows = || {
        while let Some(row) = { untried.lock().unwrap().next_back() } {
            for column in &names[..row] {
                let cell = try_pair([names[row], column]).err().unwrap_or("yes".to_owned());
                rows.lock().unwrap()[row] += &format!(" {cell} |");
            }
        }
    };
    std::thread::scope(|scope| (0..3).for_each(|_| _ = scope.spawn(try_rows)));
    let columns = &names[..names.len() - 1];
    let mut page =
        format!("{HEAD}| | {} |\n|---|{}\n", columns.join(" | "), "---|".repeat(columns.len()));
    for (number, row) in rows.into_inner().unwrap().iter().enumerate().skip(1) {
        page += &format!("{row}{}\n", " |".repeat(columns.len() - number));
    }
    generated_page::check("pairs.md", &page);
}

const HEAD: &str = "# Features together

<!-- Generated by a test: FERROKIT_WRITE_DOCS=1 cargo test -p ferrokit-server --test suite reference -->

A test uses each pair of features on the same keys, and checks the results of both. With *regions* it writes in one region and reads in another, and with *federation* the keys lie on an upstream.
A *failover* or a *restore* comes between the writes and the reads.

| cell | meaning |
|---|---|
| yes | Both work. |
| the code of an error | A command is refused with that. |
| local | Other regions do not get it, and [`INFO state`](../copies.md#what-a-copy-has) says so. |

";
