//! Completions equal those of a search through all suggestions.

use std::collections::BTreeMap;

use ferrokit_module::builtin::RestoreOptions;
use ferrokit_search::suggestions::{self, Completion, Suggestion};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::case::Case;

const KEY: &[u8] = b"key";

fn complete(case: &Case, key: &[u8], completion: &Completion) -> Vec<(String, f64)> {
    let found = case.run(async |db| suggestions::complete(db, key, completion).await).unwrap();
    found.into_iter().map(|it| (it.text, it.score)).collect()
}

fn is_one_edit_apart(one: &[char], other: &[char]) -> bool {
    let same = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    let skips = [(1, 1), (0, 1), (1, 0)];
    skips.iter().any(|(left, right)| {
        one.get(same + left..).is_some_and(|rest| Some(rest) == other.get(same + right..))
    })
}

fn brute_force(weights: &BTreeMap<String, f64>, completion: &Completion) -> Vec<(String, f64)> {
    let prefix: Vec<char> = completion.prefix.to_lowercase().chars().collect();
    let score_of = |text: &str, weight: f64| {
        let text: Vec<char> = text.to_lowercase().chars().collect();
        let scores = (0..=text.len()).filter_map(|len| {
            let score = f64::from((weight / ((text.len() - len + 1) as f64).sqrt()) as f32);
            if text[..len] == prefix {
                return Some(if len == text.len() { 2_147_483_648.0 } else { score });
            }
            let is_close =
                completion.is_fuzzy && len > 0 && is_one_edit_apart(&text[..len], &prefix);
            is_close.then_some(if score < 0.0 { score * 8.0 } else { score / 8.0 })
        });
        scores.reduce(f64::max)
    };
    let scored = weights.iter().filter_map(|(text, it)| Some((text.clone(), score_of(text, *it)?)));
    let mut scored: Vec<_> = scored.collect();
    scored.sort_by(|one, other| other.1.total_cmp(&one.1));
    scored.truncate(completion.count);
    scored
}

#[test]
fn completions_equal_brute_force() {
    let dice = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    let text = |dice: &mut SmallRng, len| -> String {
        (0..len).map(|_| ['a', 'A', 'b', '\0', 'é', '語'][dice.random_range(0..6)]).collect()
    };
    let case = Case::new("memory:", 1);
    let mut weights = BTreeMap::new();
    for _ in 0..600 {
        let len = dice.random_range(1..6);
        let text_now = text(dice, len);
        let weight = f64::from(dice.random_range(-2..20));
        let suggestion = Suggestion::new(&text_now, weight);
        let choice = dice.random_range(0..4);
        let len = case.run(async |db| match choice {
            0 => {
                let existed = suggestions::remove(db, KEY, &text_now).await?;
                assert_eq!(existed, weights.remove(&text_now).is_some());
                suggestions::len(db, KEY).await
            }
            1 => {
                *weights.entry(text_now).or_default() += weight;
                suggestions::increment(db, KEY, suggestion).await
            }
            _ => {
                weights.insert(text_now, weight);
                suggestions::add(db, KEY, suggestion).await
            }
        });
        assert_eq!(len.unwrap(), weights.len());
        if dice.random_ratio(1, 4) {
            let len = dice.random_range(0..5);
            let mut completion = Completion::new(&text(dice, len));
            completion.is_fuzzy = dice.random();
            completion.count = [0, 1, 5, usize::MAX][dice.random_range(0..4)];
            let expected = brute_force(&weights, &completion);
            assert_eq!(complete(&case, KEY, &completion), expected, "{completion:?}");
        }
    }
}

#[test]
fn the_best_suggestion_may_be_the_last_of_many_with_its_prefix() {
    let case = Case::new("memory:", 1);
    for number in 1000..2100 {
        let suggestion = Suggestion::new(&format!("item{number}"), number.into());
        case.apply(async |db| suggestions::add(db, KEY, suggestion).await).0.unwrap();
    }
    for prefix in ["i", "item"] {
        assert_eq!(complete(&case, KEY, &Completion::new(prefix))[0].0, "item2099");
    }
}

/// The fixture is the DUMP of `Hero` with the weight 70 and a payload, and of `help me` with 80.
#[test]
fn a_payload_of_the_first_version_is_restored_and_dumped_again() {
    let case = Case::new("memory:", 1);
    let mut payload = include_bytes!("../fixtures/suggestions-1000.dump").to_vec();
    let mut completion = Completion::new("he");
    completion.with_payloads = true;
    for key in [b"one", b"two"] {
        let found = case.run(async |db| {
            db.restore(key, &payload, &RestoreOptions::default()).await?;
            payload = db.dump(key).await?.unwrap();
            suggestions::complete(db, key, &completion).await
        });
        let found: Vec<_> =
            found.unwrap().into_iter().map(|it| (it.text, it.score, it.payload)).collect();
        // Redis documents these scores.
        let hero = ("Hero".to_owned(), 40.414_520_263_671_875, Some(b"load".to_vec()));
        assert_eq!(found, [hero, ("help me".to_owned(), 32.659_862_518_310_55, None)]);
    }
}
