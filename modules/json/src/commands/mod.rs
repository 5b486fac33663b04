//! The declarations of the commands.

mod formats;
mod reads;
mod replies;
mod writes;

use ferrokit_module::Arity::{self, AtLeast, Exactly};
use ferrokit_module::{
    Access, Call, Categories, Command, Declaration, Flags, KeyPlace, Keys, Module, Outcome,
    Refusal, RefusalKind, Result,
};

use crate::{Arithmetic, Kind, Path};

/// RedisJSON has its own words for WRONGTYPE.
const WRONG_KEY_TYPE: Refusal = Refusal::text("Existing key has wrong Redis type");

/// The filters of a path read the document, and the reply shows whether they hold.
const CHANGED: Access = Access::CHANGED.union(Access::ACCESS);

const PER_VALUE: &str = "O(1) for each value that the path visits";
const PER_BYTE: &str = "O(N) for N bytes of the values that the path selects";
const PER_ELEMENT: &str = "O(log(N)+M) for each array of N elements, and values of M bytes";

pub(crate) fn declare(module: &mut Module) {
    declare_documents(module);
    declare_several_keys(module);
    declare_scalars(module);
    declare_arrays(module);
    declare_inspection(module);
    for (declaration, _) in &mut module.commands {
        declaration.since.get_or_insert("1.0.0");
        declaration.group("json").categories(Categories::JSON);
    }
}

/// Declares a command that opens only one value.
fn on_one_key<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    let handler = async move |call: &mut Call<'_>| handler(call).await.map_err(in_own_words);
    module.command(name, arity, handler).flags(Flags::LOCKS_ITSELF)
}

fn read<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    on_one_key(module, name, arity, handler).flags(Flags::READONLY).keys(Keys::at(1, Access::READ))
}

fn write<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    let key = Keys::at(1, CHANGED);
    on_one_key(module, name, arity, handler).flags(Flags::WRITE).keys(key)
}

fn declare_documents(module: &mut Module) {
    write(module, "json.set", AtLeast(4), writes::set)
        .flags(Flags::DENYOOM)
        .summary("Stores a document, or values within one.")
        .arguments(
            "key:key path:string value:string [condition(nx=NX|xx=XX)] \
             [precision=FPHA(bf16=BF16|fp16=FP16|fp32=FP32|fp64=FP64)]",
        )
        .complexity("O(M+N) for each value of N bytes that one of M bytes replaces");
    read(module, "json.get", AtLeast(2), reads::get)
        .summary("Reads values of a document as JSON text.")
        .arguments(
            "key:key [indent:string=INDENT] [newline:string=NEWLINE] [space:string=SPACE] \
             [format=FORMAT(string=STRING|expand1=EXPAND1|expand=EXPAND)] [path:string...]",
        )
        .complexity(PER_BYTE);
    write(module, "json.merge", AtLeast(4), writes::merge)
        .flags(Flags::DENYOOM)
        .summary("Applies a merge patch to values of a document.")
        .arguments("key:key path:string value:string")
        .complexity("O(M+N) for a patch of M bytes that replaces N bytes")
        .since("2.6.0");
    for name in ["json.del", "json.forget"] {
        write(module, name, AtLeast(2), writes::delete)
            .summary("Removes values from a document, or the document.")
            .arguments("key:key [path:string]")
            .complexity(PER_BYTE);
    }
    write(module, "json.clear", AtLeast(2), writes::clear)
        .summary("Empties arrays and objects, and sets numbers to 0.")
        .arguments("key:key [path:string]")
        .complexity(PER_BYTE)
        .since("2.0.0");
}

fn declare_several_keys(module: &mut Module) {
    module
        .command("json.mget", AtLeast(3), reads::get_many)
        .flags(Flags::READONLY)
        .keys(Keys::all_but_last(1, Access::READ))
        .summary("Reads one path of several documents.")
        .arguments("key:key... path:string")
        .complexity(PER_BYTE);
    let mut first_of_three = Keys::rest(1, CHANGED);
    first_of_three.place = KeyPlace::Range { first: 1, last: -1, step: 3 };
    module
        .command("json.mset", AtLeast(4), async |call| {
            writes::set_many(call).await.map_err(in_own_words)
        })
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::LOCKS_ITSELF)
        .keys(first_of_three)
        .summary("Stores values in several documents: all or none.")
        .arguments("triplet{key:key path:string value:string}...")
        .complexity("That of JSON.SET for each value")
        .since("2.6.0");
}

fn declare_scalars(module: &mut Module) {
    for (name, arithmetic, summary) in [
        ("json.numincrby", Arithmetic::Add, "Adds to numbers."),
        ("json.nummultby", Arithmetic::Multiply, "Multiplies numbers."),
        ("json.numpowby", Arithmetic::Power, "Raises numbers to a power."),
    ] {
        write(module, name, Exactly(4), async move |call| {
            writes::calculate(call, arithmetic).await
        })
        .summary(summary)
        .arguments("key:key path:string value:double")
        .complexity(PER_VALUE);
    }
    write(module, "json.toggle", AtLeast(2), writes::toggle)
        .summary("Negates booleans.")
        .arguments("key:key [path:string]")
        .complexity(PER_VALUE)
        .since("2.0.0");
    write(module, "json.strappend", AtLeast(3), writes::append_text)
        .flags(Flags::DENYOOM)
        .summary("Appends to strings.")
        .arguments("key:key [path:string] value:string")
        .complexity("O(M) for each string, and M appended bytes");
}

fn declare_arrays(module: &mut Module) {
    write(module, "json.arrappend", AtLeast(4), writes::append_elements)
        .flags(Flags::DENYOOM)
        .summary("Appends to arrays.")
        .arguments("key:key path:string value:string...")
        .complexity(PER_ELEMENT);
    write(module, "json.arrinsert", AtLeast(5), writes::insert)
        .flags(Flags::DENYOOM)
        .summary("Inserts into arrays before an index.")
        .arguments("key:key path:string index:integer value:string...")
        .complexity(PER_ELEMENT);
    write(module, "json.arrpop", AtLeast(2), writes::pop)
        .summary("Removes and returns an element of each array.")
        .arguments(
            "key:key [format=FORMAT(strings=STRINGS|expand1=EXPAND1|expand=EXPAND)] \
             [place{path:string [index:integer]}]",
        )
        .complexity(PER_ELEMENT);
    write(module, "json.arrtrim", Exactly(5), writes::trim)
        .summary("Keeps only a range of each array.")
        .arguments("key:key path:string start:integer stop:integer")
        .complexity("O(N) for N removed bytes");
    read(module, "json.arrindex", AtLeast(4), reads::index_of)
        .summary("Finds a value in arrays.")
        .arguments("key:key path:string value:string [range{start:integer [stop:integer]}]")
        .complexity("O(N) for N searched elements");
}

fn declare_inspection(module: &mut Module) {
    for (name, kind, summary) in [
        ("json.strlen", Kind::String, "Counts the bytes of strings."),
        ("json.arrlen", Kind::Array, "Counts the elements of arrays."),
        ("json.objlen", Kind::Object, "Counts the members of objects."),
    ] {
        read(module, name, AtLeast(2), async move |call| reads::lengths(call, kind).await)
            .summary(summary)
            .arguments("key:key [path:string]")
            .complexity(PER_VALUE);
    }
    read(module, "json.type", AtLeast(2), reads::kinds)
        .summary("Names the types of values.")
        .arguments("key:key [path:string]")
        .complexity(PER_VALUE);
    read(module, "json.objkeys", AtLeast(2), reads::names)
        .summary("Lists the names in objects.")
        .arguments("key:key [path:string]")
        .complexity("O(N*log(N)) for N members");
    read(module, "json.resp", AtLeast(2), reads::as_resp)
        .summary("Reads values of a document as nested replies.")
        .arguments("key:key [path:string]")
        .complexity(PER_BYTE);
    module.container("json.debug").summary("Inspects documents.");
    on_one_key(module, "json.debug|memory", AtLeast(3), reads::sizes)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::READ))
        .summary("Counts the bytes that values take.")
        .arguments("key:key [path:string]")
        .complexity(PER_BYTE);
    module
        .command("json.debug|help", Exactly(2), reads::help)
        .summary("Lists the subcommands.")
        .complexity("O(1)");
}

fn in_own_words(refusal: Refusal) -> Refusal {
    if refusal.kind() == RefusalKind::WrongType { WRONG_KEY_TYPE } else { refusal }
}

/// Parses the path that may be the last argument. The default is the root as a legacy path.
fn last_path(args: Command<'_>, index: usize) -> Result<Path> {
    at_most(args, index + 1)?;
    Path::parse(args.get(index).unwrap_or(b"."))
}

fn at_most(args: Command<'_>, len: usize) -> Result<()> {
    if args.len() > len { Err(wrong_arity(args)) } else { Ok(()) }
}

fn wrong_arity(args: Command<'_>) -> Refusal {
    Refusal::wrong_arity(&String::from_utf8_lossy(args.at(0)).to_ascii_lowercase())
}
