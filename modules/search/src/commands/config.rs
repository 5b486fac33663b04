//! FT.CONFIG: the parameters `search-*` by the names that they had before Redis 8.

use ferrokit_module::text::matches_glob;
use ferrokit_module::{Call, Outcome};

use crate::refusals::refusal;

const NAMES: [(&str, &str); 10] = [
    ("TIMEOUT", "search-timeout"),
    ("ON_TIMEOUT", "search-on-timeout"),
    ("DEFAULT_DIALECT", "search-default-dialect"),
    ("DEFAULT_SCORER", "search-default-scorer"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MAXAGGREGATERESULTS", "search-max-aggregate-results"),
    ("MAXEXPANSIONS", "search-max-prefix-expansions"),
    ("MAXPREFIXEXPANSIONS", "search-max-prefix-expansions"),
    ("MINPREFIX", "search-min-prefix"),
    ("CURSOR_MAX_IDLE", "search-cursor-max-idle"),
];

pub(super) async fn get(call: &mut Call<'_>) -> Outcome {
    let mut pattern = call.args.at(2).to_vec();
    pattern.make_ascii_uppercase();
    let chosen: Vec<_> =
        NAMES.iter().filter(|(old, _)| matches_glob(&pattern, old.as_bytes())).collect();
    let has_maps = super::shape::has_maps(call.reply);
    if has_maps {
        call.reply.map(chosen.len())
    } else {
        call.reply.array(chosen.len())
    }
    for (old, name) in chosen {
        if !has_maps {
            call.reply.array(2);
        }
        call.reply.bulk(old.as_bytes());
        call.reply.bulk_or_null(call.frontend.parameter(name).as_ref().map(String::as_bytes));
    }
    Ok(())
}

pub(super) async fn set(call: &mut Call<'_>) -> Outcome {
    let named = NAMES.iter().find(|(old, _)| call.args.is(2, old));
    let (old, name) = named.ok_or_else(|| refusal!("Invalid option"))?;
    let is_unlimited = old.ends_with("RESULTS") && call.args.at(3) == b"-1";
    call.frontend
        .set_parameter(name, if is_unlimited { b"2147483647" } else { call.args.at(3) })?;
    call.reply.ok();
    Ok(())
}
