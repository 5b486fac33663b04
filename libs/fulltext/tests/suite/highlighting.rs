use ferrokit_fulltext::{Error, Highlighter, Options, Query, Summary, Tags};

use crate::support::{phrase, schema, word};

const STARS: Tags<'static> = Tags { open: "*", close: "*" };

fn highlighter(query: &Query) -> Highlighter {
    Highlighter::new(&schema(2), query, &Options::default()).unwrap()
}

#[test]
fn marks_what_the_query_asks_for_in_that_field() {
    let query = Query::And(vec![
        word("runs"),
        word("the"),
        Query::Prefix("CAF".into()),
        Query::Not(word("dog").into()),
        Query::Fields(vec![1], word("a-b").into()),
    ]);
    let text = r"The dog, Running, may run to a\-b Café.";
    let marked = |field| highlighter(&query).highlight(field, text, STARS).finish().unwrap();
    assert_eq!(marked(0), r"The dog, *Running*, may *run* to a\-b *Café*.");
    assert_eq!(marked(1), r"The dog, *Running*, may *run* to *a\-b* *Café*.");
}

#[test]
fn a_summary_has_the_best_fragments_first() {
    let highlighter = highlighter(&phrase("red fox"));
    let text = "one two red three four five six seven red fox eight nine ten eleven fox twelve";
    let summary = |fragments, tags| {
        let shape = Summary { fragments, words: 4, separator: "|" };
        highlighter.summarize(0, text, shape, tags).finish().unwrap()
    };
    assert_eq!(summary(1, None), "seven red fox eight|");
    assert_eq!(summary(3, Some(STARS)), "seven *red* *fox* eight|two *red* three|eleven *fox* |");
    let short = Summary { fragments: 1, words: 2, ..Summary::default() };
    let beginning = highlighter.summarize(0, "no match in here", short, None).finish();
    assert_eq!(beginning.unwrap(), "no match");
}

#[test]
fn any_shape_of_summary_shows_each_word_at_most_once() {
    let highlighter = highlighter(&word("x"));
    for pattern in 0..128 {
        let letters = (0..7).map(|bit| if pattern >> bit & 1 == 1 { "x" } else { "é" });
        let text = letters.collect::<Vec<_>>().join(" ");
        for words in [0, 1, 2, 3, 5, usize::MAX] {
            let shape = Summary { fragments: usize::MAX, words, separator: "|" };
            let summary = highlighter.summarize(0, &text, shape, Some(STARS)).finish().unwrap();
            assert_eq!(summary.matches("*x*").count(), text.matches('x').count());
            assert!(summary.matches('é').count() <= text.matches('é').count());
        }
    }
}

#[test]
fn a_long_text_takes_many_steps_and_its_tags_have_a_limit() {
    let highlighter = highlighter(&word("x"));
    let text = "x ".repeat(20_000);
    let mut task = highlighter.highlight(0, &text, STARS);
    assert!((0..20).all(|_| task.step().is_none()));
    assert_eq!(task.finish().unwrap(), "*x* ".repeat(20_000));

    let long = "*".repeat(2000);
    let tags = Tags { open: &long, close: &long };
    assert!(matches!(highlighter.highlight(0, &text, tags).finish(), Err(Error::TooManyTags)));
    let all = Summary { fragments: 1, words: usize::MAX, separator: "" };
    let summary = highlighter.summarize(0, &text, all, Some(tags)).finish();
    assert!(matches!(summary, Err(Error::TooManyTags)));
}
