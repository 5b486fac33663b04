//! Bits of strings: SETBIT, BITCOUNT, BITOP, BITFIELD and similar commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::Refusal;
use ferrokit_redis::bits::{
    self, BitOperation, BitRange, BitSelection, BitsError, FieldProgram, RangeUnit,
};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("bitmap", Categories::BITMAP).since("2.6.0");
    group
        .command("bitcount", AtLeast(2), bit_count)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Counts the bits that are 1 in a string, or in a part of it.")
        .arguments("key:key [range{start:integer end:integer [unit(byte=BYTE|bit=BIT)@7.0.0]}]")
        .complexity("O(N)")
        .changed("7.0.0", "`BYTE` and `BIT` choose the unit of the range.");
    group
        .command("bitfield", AtLeast(2), bit_field)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(
            Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE | Access::VARIABLE_FLAGS)
                .notes("Reads with GET, writes with SET and INCRBY"),
        )
        .find_keys(keys_of_bit_field)
        .summary("Reads, sets and increments integers of any width within a string.")
        .arguments(
            "key:key [operation(get-block=GET{encoding:string offset:integer}|\
                 write{[overflow-block=OVERFLOW(wrap=WRAP|sat=SAT|fail=FAIL)] \
                 write-operation(set-block=SET{encoding:string offset:integer value:integer}|\
                 incrby-block=INCRBY{encoding:string offset:integer increment:integer})})...]",
        )
        .complexity("O(1) for each subcommand specified")
        .since("3.2.0");
    group
        .command("bitfield_ro", AtLeast(2), bit_field_ro)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads integers of any width within a string.")
        .arguments("key:key [get-block=GET{encoding:string offset:integer}..+]")
        .complexity("O(1) for each subcommand specified")
        .since("6.0.0");
    group
        .command("bitop", AtLeast(4), bit_op)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(2, Access::WRITTEN))
        .keys(Keys::rest(3, Access::READ))
        .summary("Combines strings bit by bit and stores the outcome under another key.")
        .arguments(
            "operation(and=AND|or=OR|xor=XOR|not=NOT|diff=DIFF@8.2.0|diff1=DIFF1@8.2.0|\
                 andor=ANDOR@8.2.0|one=ONE@8.2.0) destkey:key key:key#1...",
        )
        .complexity("O(N)");
    group
        .command("bitpos", AtLeast(3), bit_pos)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Finds the first bit of a string that is 0, or that is 1.")
        .arguments(
            "key:key bit:integer [range{start:integer [end-unit-block{end:integer \
                 [unit(byte=BYTE|bit=BIT)@7.0.0]}]}]",
        )
        .complexity("O(N)")
        .since("2.8.7")
        .changed("7.0.0", "`BYTE` and `BIT` choose the unit of the range.");
    group
        .command("getbit", Exactly(3), get_bit)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads one bit of a string.")
        .arguments("key:key offset:integer")
        .complexity("O(1)")
        .since("2.2.0");
    group
        .command("setbit", Exactly(4), set_bit)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Sets one bit of a string to 0 or 1, growing the string where needed.")
        .arguments("key:key offset:integer value:integer")
        .complexity("O(1)")
        .since("2.2.0");
}

impl Context<'_> {
    /// The size in bytes that limits bit offsets. The engine may have a lower limit for values.
    fn bit_limit(&self) -> u64 {
        u64::from(self.services.settings.parse_limits().bulk_bytes)
    }
}

async fn set_bit(cx: &mut Context<'_>) -> Outcome {
    let offset = bits::parse_offset(cx.args.at(2), cx.bit_limit())?;
    let bit = bits::parse_bit(cx.args.at(3))?;
    let before = cx.db.set_bit(cx.args.at(1), offset, bit).await?;
    cx.reply.integer(i64::from(before));
    Ok(())
}

async fn get_bit(cx: &mut Context<'_>) -> Outcome {
    let offset = bits::parse_offset(cx.args.at(2), cx.bit_limit())?;
    let bit = cx.db.get_bit(cx.args.at(1), offset).await?;
    cx.reply.integer(i64::from(bit));
    Ok(())
}

async fn bit_count(cx: &mut Context<'_>) -> Outcome {
    let range = match cx.args.len() {
        2 => BitRange::ALL,
        4 | 5 => {
            let start = cx.args.integer(2)?;
            let end = Some(cx.args.integer(3)?);
            BitRange { start, end, unit: unit(cx, 4)? }
        }
        _ => return Err(Refusal::SYNTAX),
    };
    let count = cx.db.bit_count(cx.args.at(1), range).await?;
    cx.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    Ok(())
}

/// The unit that argument `index` names, if there is such an argument.
fn unit(cx: &Context<'_>, index: usize) -> Result<RangeUnit, BitsError> {
    cx.args.get(index).map_or(Ok(RangeUnit::default()), RangeUnit::parse)
}

async fn bit_pos(cx: &mut Context<'_>) -> Outcome {
    let bit = bits::parse_wanted_bit(cx.args.at(2))?;
    let range = match cx.args.len() {
        3 => BitRange::ALL,
        4..=6 => {
            let start = cx.args.integer(3)?;
            let unit = unit(cx, 5)?;
            let end = if cx.args.len() > 4 { Some(cx.args.integer(4)?) } else { None };
            BitRange { start, end, unit }
        }
        _ => return Err(Refusal::SYNTAX),
    };
    let found = cx.db.bit_position(cx.args.at(1), bit, range).await?;
    cx.reply.integer(found.and_then(|bit| i64::try_from(bit).ok()).unwrap_or(-1));
    Ok(())
}

async fn bit_op(cx: &mut Context<'_>) -> Outcome {
    let sources: Vec<&[u8]> = cx.args.from(3).collect();
    let len = match BitSelection::parse(cx.args.at(1), sources.len())? {
        Some(selection) => cx.db.bit_select(selection, cx.args.at(2), &sources).await?,
        None => {
            let operation = BitOperation::parse(cx.args.at(1), sources.len())?;
            cx.db.bit_op(operation, cx.args.at(2), &sources).await?
        }
    };
    cx.reply.count(len);
    Ok(())
}

async fn bit_field(cx: &mut Context<'_>) -> Outcome {
    let program = FieldProgram::parse(cx.args.from(2), cx.bit_limit())?;
    run_fields(cx, &program).await
}

async fn bit_field_ro(cx: &mut Context<'_>) -> Outcome {
    let program = FieldProgram::parse(cx.args.from(2), cx.bit_limit())?;
    if !program.only_reads() {
        return Err(BitsError::ReadOnly.into());
    }
    run_fields(cx, &program).await
}

async fn run_fields(cx: &mut Context<'_>, program: &FieldProgram) -> Outcome {
    let mut answers = Vec::with_capacity(program.len());
    cx.db.bit_field(cx.args.at(1), program, &mut answers).await?;
    cx.reply.array(answers.len());
    for answer in answers {
        match answer {
            Some(number) => cx.reply.integer(number),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

fn keys_of_bit_field(args: Command<'_>) -> Vec<(usize, Access)> {
    vec![(1, if writes_bits(args) { Access::CHANGED | Access::ACCESS } else { Access::READ })]
}

/// Whether a BITFIELD writes: it does unless all it has are reads, each whole.
fn writes_bits(args: Command<'_>) -> bool {
    let mut index = 2;
    while let Some(operation) = args.get(index) {
        if operation.eq_ignore_ascii_case(b"get") {
            index += 3;
        } else if operation.eq_ignore_ascii_case(b"overflow") {
            index += 2;
        } else {
            return true;
        }
    }
    index != args.len()
}
