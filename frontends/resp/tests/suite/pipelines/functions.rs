//! The Lua function of a pipeline.

use super::{add, await_error, await_property, drained, entries, numbered, order, with_function};
use crate::support::{TestServer, Value};

#[test]
fn a_function_keeps_drops_and_reshapes_entries() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    for fields in ["1 do keep a 1 a 2", "2 do drop", "3 z 1 do edit secret s y 2", "4 do new"] {
        order(client, &format!("XADD in {fields}"));
    }
    let function = "
        if entry['do'] == 'keep' then return true end
        if entry['do'] == 'new' then return {json = cjson.encode({id}), big = 2^53, half = 0.5} end
        if entry['do'] == 'edit' then
            entry.secret = nil
            entry.sum = entry.y + entry.z
            entry.binary = #'\\0\\255'
            return entry
        end -- The last line is a comment.";
    let reply = with_function(client, "PIPELINE.CREATE p FROM in TO STREAM out", function);
    assert_eq!(reply, Value::Text("OK".into()));
    let expected = [
        "do keep a 1 a 2",
        "z 1 do edit y 2 binary 2 sum 3",
        "big 9007199254740992 half 0.5 json [\"4-0\"]",
    ];
    assert_eq!(drained(client, "out"), expected);
    await_property(client, "filtered", "1");
}

#[test]
fn an_entry_that_its_function_fails_on_becomes_a_dead_letter() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    order(client, "CONFIG SET pipeline-lua-max-memory 4mb");
    let cases = [
        ("error('boom')", "boom"),
        ("redis.call('SET','k','v')", "cannot run commands"),
        ("leak=1", "readonly table"),
        ("return('x'):rep(2^23)", "not enough memory"),
        ("return'text'", "must return a table"),
        ("return{}", "no field"),
        ("return{'a'}", "must be a string"),
        ("return{a={}}", "the field 'a'"),
    ];
    for (number, (code, _)) in (1..).zip(cases) {
        order(client, &format!("XADD in {number} code {code}"));
    }
    order(client, "XADD in 20 code return{n=1}");
    let creation = "PIPELINE.CREATE p FROM in TO STREAM out DEADLETTER dead";
    with_function(client, creation, "return loadstring(entry.code)()");
    assert_eq!(drained(client, "out"), numbered([1]));
    let letters = entries(client, "dead");
    assert_eq!(letters.len(), cases.len());
    for ((number, (code, error)), letter) in (1..).zip(cases).zip(letters) {
        assert!(
            letter.starts_with(&format!("pipeline p source in id {number}-0 error ")),
            "{letter}"
        );
        assert!(
            letter.contains(error) && letter.ends_with(&format!(" entry.code {code}")),
            "{letter}"
        );
    }
    await_property(client, "failed", &cases.len().to_string());
}

#[test]
fn without_dead_letters_a_pipeline_stalls_at_the_entry() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    order(client, "CONFIG SET pipeline-lua-time-limit 5");
    add(client, "in", 1..=3);
    let endless = "while entry.n == '2' do pcall(function() while true do end end) end return true";
    with_function(client, "PIPELINE.CREATE p FROM in TO STREAM out", endless);
    await_error(client, "2-0: ERR the function has exceeded pipeline-lua-time-limit");
    assert_eq!(entries(client, "out"), numbered([1]));

    // A change also ends a function that is running.
    order(client, "CONFIG SET pipeline-lua-time-limit 1000000000");
    order(client, "PIPELINE.ALTER p BATCH 2");
    await_property(client, "state", "running");
    order(client, "PIPELINE.ALTER p NOFUNCTION");
    assert_eq!(drained(client, "out"), numbered(1..=3));
}

#[test]
fn a_result_that_the_engine_cannot_hold_becomes_a_dead_letter() {
    let server = TestServer::on("hybridlog:?memory=64MiB&page=1MiB");
    let limit = server.server.engine().capabilities().max_batch_bytes;
    let client = &mut server.client();
    add(client, "in", 1..=3);
    let function = &format!("return entry.n ~= '2' or {{n = ('x'):rep({limit})}}");
    with_function(client, "PIPELINE.CREATE p FROM in TO STREAM out DEADLETTER dead", function);
    assert_eq!(drained(client, "out"), numbered([1, 3]));
    assert_eq!(entries(client, "dead").len(), 1);
}

#[test]
fn a_long_call_of_the_library_holds_up_no_writer_and_no_other_pipeline() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    order(client, "CONFIG SET pipeline-lua-time-limit 1000000000");
    let backtracking = "return ('x'):rep(20000):match('(.*)@') == nil";
    with_function(client, "PIPELINE.CREATE p FROM in TO STREAM out", backtracking);
    for n in 0..4 {
        let create = format!("PIPELINE.CREATE p{n} FROM in{n} TO STREAM out{n}");
        with_function(client, &create, "return true");
    }
    add(client, "in", 1..=1);
    for len in 1..=5 {
        for n in 0..4 {
            add(client, &format!("in{n}"), len..=len);
            let is_delivered = || entries(client, &format!("out{n}")) == numbered(1..=len);
            ferrokit_testing::until("the entry is delivered", is_delivered);
        }
    }
    assert!(entries(client, "out").is_empty(), "the others have waited for the long call");
}
