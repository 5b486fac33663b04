//! No text makes the parsers panic.

use ferrokit_search::fuzzing;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// Strings of pieces, each of which is between spaces here.
fn texts(pieces: &'static str) -> impl Strategy<Value = Vec<u8>> {
    let known = select(pieces.split(' ').chain([" "]).collect::<Vec<_>>());
    let piece = prop_oneof![9 => known.prop_map(Vec::from), 1 => vec(any::<u8>(), 1)];
    vec(piece, 0..12).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn any_query_is_planned_or_refused(text in texts(
        "@a: @t:{ @n:[ @g:[ @v:[VECTOR_RANGE =>[KNN @v @n >= =>{ $weight: $p ] } ( ) | - ~ * % \" ' w' \\ 1 -inf km é ismissing(",
    )) {
        fuzzing::query(&text);
    }

    #[test]
    fn any_expression_is_evaluated_or_refused(text in texts(
        "@n @s @l 1e99 -7 0 , ( ) ) + ^ % == && ! '%Y%' 'é' substr( format( split( timefmt( parsetime( month( geodistance( case(",
    )) {
        fuzzing::expression(&text);
    }
}
