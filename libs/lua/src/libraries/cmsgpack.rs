//! `cmsgpack`: MessagePack, with the types that Redis' library knows.

use super::Functions;
use super::output::append;
use crate::ffi::{BYTES_PER_WORK, Raise, Returned, Stack, Value};

pub(super) const FUNCTIONS: Functions = &[
    ("pack", pack),
    ("unpack", |stack| unpack(stack, 0, 0)),
    ("unpack_one", |stack| unpack(stack, 1, stack.integer_argument_or(2, 0)?)),
    ("unpack_limit", |stack| {
        unpack(stack, stack.integer_argument(2)?, stack.integer_argument_or(3, 0)?)
    }),
];

/// Deeper tables are packed as nil, which ends cycles.
const DEPTH_MAX: usize = 16;

fn pack(stack: &mut Stack<'_>) -> Returned {
    if stack.top() == 0 {
        return Err(Raise::Argument(0, "MessagePack pack needs input.".into()));
    }
    let mut out = Vec::new();
    for index in 1..=stack.top() {
        encode(stack, index, 0, &mut out)?;
    }
    stack.return_bytes(&out)
}

fn encode(stack: &mut Stack<'_>, index: i32, depth: usize, out: &mut Vec<u8>) -> Result<(), Raise> {
    stack.require_room(out.len())?;
    stack.pace()?;
    match stack.value(index) {
        Value::Boolean(boolean) => out.push(0xc2 + u8::from(boolean)),
        Value::Number(number) => encode_number(number, out),
        Value::String(bytes) => {
            match bytes.len() {
                len @ ..32 => out.push(0xa0 | len as u8),
                len => push_sized(out, 0xd9, width_of(len as u64), len as u64),
            }
            append(stack, out, bytes)?;
        }
        Value::Table if depth < DEPTH_MAX => {
            let shape = stack.paced_shape(index)?;
            let is_array = shape.last_position == Some(shape.entries);
            let (short, sized) = if is_array { (0x90, 0xdb) } else { (0x80, 0xdd) };
            match shape.entries as u64 {
                len @ ..16 => out.push(short | len as u8),
                len => push_sized(out, sized, width_of(len).max(1), len),
            }
            if !is_array {
                return stack.for_each(index, |stack, key, value| {
                    encode(stack, key, depth + 1, out)?;
                    encode(stack, value, depth + 1, out)
                });
            }
            for position in 1..=shape.entries {
                stack.element(index, position);
                encode(stack, stack.top(), depth + 1, out)?;
                stack.pop();
            }
        }
        _ => out.push(0xc0),
    }
    Ok(())
}

fn encode_number(number: f64, out: &mut Vec<u8>) {
    let integer = crate::numbers::truncate(number);
    if integer as f64 == number {
        match integer {
            -32..128 => out.push(integer as u8),
            128.. => push_sized(out, 0xcc, width_of(integer as u64), integer as u64),
            _ => push_sized(out, 0xd0, width_of((!integer as u64) << 1), integer as u64),
        }
    } else if f64::from(number as f32) == number {
        out.push(0xca);
        out.extend((number as f32).to_be_bytes());
    } else {
        out.push(0xcb);
        out.extend(number.to_be_bytes());
    }
}

/// The number fits into `1 << width` bytes.
fn width_of(number: u64) -> u8 {
    (0..3).find(|width| number >> (8 << width) == 0).unwrap_or(3)
}

/// The markers of one type are consecutive, one for each width.
fn push_sized(out: &mut Vec<u8>, first_marker: u8, width: u8, number: u64) {
    out.push(first_marker + width);
    out.extend_from_slice(&number.to_be_bytes()[8 - (1 << width)..]);
}

/// With a limit or an offset, the first result is the next offset, or -1 at the end.
fn unpack(stack: &mut Stack<'_>, limit: i64, offset: i64) -> Returned {
    let whole = stack.text_argument(1)?;
    let len = whole.len();
    if limit < 0 || offset < 0 {
        return Err(format!(
            "Invalid request to unpack with offset of {offset} and limit of {len}."
        )
        .into());
    }
    if offset as usize > len {
        return Err(format!("Start offset {offset} greater than input length {len}.").into());
    }
    let takes_all = limit == 0 && offset == 0;
    let mut offset = offset as usize;
    let mut values = 0;
    stack.truncate(1);
    while offset < len && (takes_all || i64::from(values) < limit) {
        decode(stack, &mut offset)?;
        values += 1;
    }
    stack.push_number(if offset == len { -1.0 } else { offset as f64 });
    stack.replace(1);
    Ok(values + i32::from(!takes_all))
}

/// Pushes the value at an offset of the first argument. The size of Lua's stack bounds the depth.
fn decode(stack: &mut Stack<'_>, offset: &mut usize) -> Result<(), Raise> {
    stack.require_room(0)?;
    stack.pace()?;
    let Some((len, is_map)) = decode_head(stack, offset)? else { return Ok(()) };
    stack.push_table(0);
    for position in 1..=len {
        if is_map {
            decode(stack, offset)?
        } else {
            stack.push_number(position as f64)
        }
        decode(stack, offset)?;
        stack.set()?;
    }
    Ok(())
}

/// Pushes a scalar, or returns the length of a table and whether it is a map.
fn decode_head(stack: &Stack<'_>, offset: &mut usize) -> Result<Option<(u64, bool)>, Raise> {
    let input = stack.text_argument(1)?;
    let mut take = |len: u64| {
        let bytes = input.get(*offset..).and_then(|rest| rest.get(..len as usize));
        bytes.inspect(|bytes| *offset += bytes.len()).ok_or("Missing bytes in input.")
    };
    let mut number = |width: u8| {
        take(1 << width).map(|bytes| bytes.iter().fold(0, |all, byte| all << 8 | u64::from(*byte)))
    };
    let marker = number(0)? as u8;
    match marker {
        ..0x80 | 0xe0.. => stack.push_number((marker as i8).into()),
        0x80..0xa0 => return Ok(Some(((marker & 15).into(), marker < 0x90))),
        0xa0..0xc0 => stack.push_bytes(take((marker & 31).into())?),
        0xc0 => stack.push_nil(),
        0xc2 | 0xc3 => stack.push_boolean(marker == 0xc3),
        0xca => stack.push_number(f32::from_bits(number(2)? as u32).into()),
        0xcb => stack.push_number(f64::from_bits(number(3)?)),
        0xcc..=0xcf => stack.push_number(number(marker & 3)? as f64),
        0xd0..=0xd3 => {
            let unused = 64 - (8 << (marker & 3));
            stack.push_number(((number(marker & 3)? as i64) << unused >> unused) as f64);
        }
        0xd9..=0xdb => {
            let len = number(marker - 0xd9)?;
            let bytes = take(len)?;
            stack.spend(bytes.len() / BYTES_PER_WORK)?;
            stack.push_bytes(bytes);
        }
        0xdc..=0xdf => return Ok(Some((number(1 + (marker & 1))?, marker >= 0xde))),
        _ => return Err("Bad data format in input.".into()),
    }
    Ok(None)
}
