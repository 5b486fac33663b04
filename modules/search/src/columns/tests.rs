use std::collections::BTreeMap;

use ferrokit_spill::Budget;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn union(sets: &[Members]) -> Vec<u32> {
    let mut union = Union::default();
    sets.chunks(2).for_each(|step| union.add(step));
    union.finish().iter().collect()
}

#[test]
fn a_union_of_many_lists_has_each_id_once() {
    let multiples = |of: usize| Members::from_iter((0..70_000).step_by(of));
    let expected = (0..70_000).filter(|id| [3, 5, 1001].iter().any(|of| id % of == 0));
    assert_eq!(union(&[3, 5, 1001].map(multiples)), Vec::from_iter(expected));
}

fn having<T>(model: &BTreeMap<u32, Vec<T>>, is_wanted: impl Fn(&T) -> bool) -> Vec<u32> {
    model.iter().filter(|(_, values)| values.iter().any(&is_wanted)).map(|(id, _)| *id).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn ranges_equal_a_model(
        changes in vec((0..60_u32, vec(prop_oneof![Just(20), 1..40_u64], 0..4), 0..41_u64, 0..41_u64), 0..400),
    ) {
        let mut ranges = Ranges::new(&Budget::unlimited());
        let mut model = BTreeMap::new();
        for (id, codes, from, to) in changes {
            ranges.set(id, &codes).unwrap();
            model.insert(id, codes);
            let mut found = Vec::new();
            ranges.find(&(from..=to), &mut found);
            prop_assert_eq!(union(&found), having(&model, |code| (from..=to).contains(code)));
            prop_assert_eq!(ranges.first(), model.values().flatten().copied().min());
        }
    }

    #[test]
    fn tags_equal_a_model(changes in vec((0..30_u32, vec("[a-e]{0,2}", 0..4), "[a-e]{0,2}"), 0..300)) {
        let mut tags = Tags::new(&Budget::unlimited(), 7);
        let mut model = BTreeMap::new();
        for (id, names, wanted) in changes {
            tags.set(id, names.iter().map(String::as_bytes)).unwrap();
            model.insert(id, names);
            let found = match tags.find(wanted.as_bytes()) {
                None => Vec::new(),
                Some(Postings::One(id)) => vec![id],
                Some(Postings::Many(ids)) => ids.iter().collect(),
            };
            prop_assert_eq!(found, having(&model, |name| *name == wanted));
        }
    }

    #[test]
    fn codes_keep_the_order_of_numbers(one: f64, other: f64) {
        prop_assume!(!one.is_nan() && !other.is_nan());
        prop_assert_eq!(Some(code_of(one).cmp(&code_of(other))), one.partial_cmp(&other));
        prop_assert_eq!(number_of(code_of(one)), one);
    }
}

#[test]
fn memory_levels_off_while_values_keep_changing() {
    let budget = Budget::unlimited();
    let mut tags = Tags::new(&budget, 7);
    let mut ranges = Ranges::new(&budget);
    let mut churn = |numbers: std::ops::Range<u64>| {
        for number in numbers {
            let id = number as u32 % 100;
            let names = [format!("{number:09}"), format!("pair {:09}", number / 2)];
            tags.set(id, names.iter().map(String::as_bytes)).unwrap();
            ranges.set(id, &[number, number + 1]).unwrap();
        }
        budget.in_memory()
    };
    let early = churn(1..1001);
    assert!(churn(1001..10_001) <= early * 11 / 10);
}
