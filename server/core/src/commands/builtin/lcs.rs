//! LCS: the longest common subsequence of two strings.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::Reply;
use ferrokit_redis::Refusal;
use ferrokit_redis::lcs::{Common, common_length_paced, longest_common_subsequence_paced};

use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("string", Categories::STRING);
    group
        .command("lcs", AtLeast(3), lcs)
        .flags(Flags::READONLY)
        .keys(Keys::range(1..=2, Access::READ))
        .summary(
            "Finds the longest sequence of bytes that two strings have in common, gaps \
                 allowed.",
        )
        .arguments(
            "key1:key key2:key [len=LEN] [idx=IDX] [min-match-len:integer=MINMATCHLEN] \
                 [withmatchlen=WITHMATCHLEN]",
        )
        .complexity("O(N*M) where N and M are the lengths of s1 and s2, respectively")
        .since("7.0.0");
}

#[derive(Default)]
struct LcsOptions {
    wants_len: bool,
    wants_matches: bool,
    with_match_len: bool,
    match_len_min: usize,
}

fn parse(cx: &Context<'_>) -> Result<LcsOptions, Refusal> {
    let mut options = LcsOptions::default();
    let mut index = 3;
    while let Some(option) = cx.args.get(index) {
        if option.eq_ignore_ascii_case(b"idx") {
            options.wants_matches = true;
        } else if option.eq_ignore_ascii_case(b"len") {
            options.wants_len = true;
        } else if option.eq_ignore_ascii_case(b"withmatchlen") {
            options.with_match_len = true;
        } else if option.eq_ignore_ascii_case(b"minmatchlen") && index + 1 < cx.args.len() {
            index += 1;
            options.match_len_min = usize::try_from(cx.args.integer(index)?).unwrap_or(0);
        } else {
            return Err(Refusal::SYNTAX);
        }
        index += 1;
    }
    if options.wants_matches && options.wants_len {
        let ambiguous = "ERR If you want both the length and indexes, please just use IDX.";
        return Err(Refusal::text(ambiguous));
    }
    Ok(options)
}

async fn lcs(cx: &mut Context<'_>) -> Outcome {
    let [a, b] = cx.db.get_pair(cx.args.at(1), cx.args.at(2)).await?;
    let options = parse(cx)?;
    let bytes_max = u64::from(cx.services.settings.parse_limits().bulk_bytes);
    if options.wants_len {
        cx.reply.count(common_length_paced(&a, &b, bytes_max).await?);
        return Ok(());
    }
    let common = longest_common_subsequence_paced(&a, &b, bytes_max).await?;
    if options.wants_matches {
        write_matches(cx.reply, &common, &options);
    } else {
        cx.reply.bulk(&common.bytes);
    }
    Ok(())
}

fn write_matches(reply: &mut Reply, common: &Common, options: &LcsOptions) {
    let shown = common.matches.iter().filter(|it| it.len() >= options.match_len_min);
    reply.map(2);
    reply.field("matches").array(shown.clone().count());
    for it in shown {
        reply.array(2 + usize::from(options.with_match_len));
        for (first, last) in [it.a, it.b] {
            reply.array(2);
            reply.count(first);
            reply.count(last);
        }
        if options.with_match_len {
            reply.count(it.len());
        }
    }
    reply.field("len").count(common.bytes.len());
}
