//! Queries by labels cover all shards, and a rule moves with its slot.

use super::*;
use crate::timeseries::waiting;

fn keys(member: &Member) -> Vec<String> {
    member.ask("TS.QUERYINDEX unit=watt").array().iter().map(|it| it.text().to_owned()).collect()
}

#[test]
fn a_query_finds_each_series_once_before_and_after_a_slot_move() {
    let [low, high] = cluster(STEADY);
    low.order("TS.CREATE {b}raw CHUNK_SIZE 48 LABELS unit watt");
    low.order("TS.CREATE {b}sums");
    high.order("TS.CREATE {a}raw LABELS unit watt");
    assert_error(low.ask("TS.CREATERULE {b}raw {a}raw AGGREGATION sum 10"), "CROSSSLOT");
    low.order("TS.CREATERULE {b}raw {b}sums AGGREGATION count 5000");
    let samples: String = (0..3000).map(|at| format!(" {{b}}raw {at} {}", at * at % 997)).collect();
    low.ask(&format!("TS.MADD{samples}"));
    high.ask("TS.ADD {a}raw 2 0.5");

    let check = || {
        for member in [&low, &high] {
            assert_eq!(keys(member), ["{a}raw", "{b}raw"]);
            let groups = member.ask("TS.MRANGE 2 3 FILTER unit=watt GROUPBY unit REDUCE sum");
            let row = |at, value| Value::Array(vec![Value::Integer(at), text(value)]);
            assert_eq!(groups.array()[0].array()[2].array(), [row(2, "4.5"), row(3, "9")]);
        }
    };
    check();
    let mut reader = waiting(|| low.client(), "TS.READ {b}raw $ BLOCK 0 1");
    low.give(&format!("{0} {0}", LOW.1), &high);
    assert_eq!(reader.read_value(), high.moved(LOW.1));
    await_same_epoch(&low, &high);
    check();
    assert_eq!(high.ask("TS.ADD {b}raw 5000 1"), Value::Integer(5000));
    assert_eq!(high.ask("TS.GET {b}sums").array(), [Value::Integer(0), text("3000")]);
    high.give(&format!("{0} {0}", LOW.1), &low);
    await_same_epoch(&low, &high);
    check();
}

fn await_same_epoch(one: &Member, other: &Member) {
    let epoch = |member: &Member| member.info("cluster_current_epoch");
    until("both know of the move", || epoch(one) == epoch(other));
}
