//! The declarations of the commands.

mod handlers;
mod request;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Module};

/// As in Redis, a write needs the permission to read too. Its reply shows which elements exist.
const CHANGED: Access = Access::CHANGED.union(Access::ACCESS);

pub(crate) fn declare(module: &mut Module) {
    declare_writes(module);
    declare_searches(module);
    declare_lookups(module);
    for (declaration, _) in &mut module.commands {
        declaration.since.get_or_insert("8.0.0");
        let writes = declaration.flags.contains(Flags::WRITE);
        declaration
            .group("vector_set")
            .categories(Categories::VECTORSET)
            .flags(Flags::LOCKS_ITSELF)
            .keys(Keys::at(1, if writes { CHANGED } else { Access::READ }));
    }
}

fn declare_writes(module: &mut Module) {
    module
        .command("vadd", AtLeast(5), handlers::add)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .summary("Adds an element to a vector set, or replaces its vector.")
        .arguments(
            "key:key [dimensions:integer=REDUCE] vector(blob:string=FP32|values=VALUES{count:integer \
             value:double...}) element:string [cas=CAS] [quantization(noquant=NOQUANT|q8=Q8|bin=BIN)] \
             [width:integer=EF] [attributes:string=SETATTR] [links:integer=M]",
        )
        .complexity("O(log(N)) for N elements");
    module
        .command("vrem", Exactly(3), handlers::remove)
        .flags(Flags::WRITE)
        .summary("Removes an element from a vector set.")
        .arguments("key:key element:string")
        .complexity("O(log(N)) for N elements");
    module
        .command("vsetattr", Exactly(4), handlers::set_attributes)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .summary("Replaces or removes the attributes of an element of a vector set.")
        .arguments("key:key element:string attributes:string")
        .complexity("O(log(N)) for N elements");
}

fn declare_searches(module: &mut Module) {
    module
        .command("vsim", AtLeast(4), handlers::similar)
        .flags(Flags::READONLY)
        .summary("Finds the elements of a vector set that are most similar to a vector.")
        .arguments(
            "key:key probe(element:string=ELE|blob:string=FP32|values=VALUES{count:integer \
             value:double...}) [withscores=WITHSCORES] [withattribs=WITHATTRIBS] \
             [count:integer=COUNT] [delta:double=EPSILON] [width:integer=EF] \
             [expression:string=FILTER] [effort:integer=FILTER-EF] [truth=TRUTH] [nothread=NOTHREAD]",
        )
        .complexity("O(log(N)) for N elements, and O(N) with TRUTH");
    module
        .command("vrange", AtLeast(4), handlers::range)
        .flags(Flags::READONLY)
        .summary("Lists the elements of a vector set between two names.")
        .arguments("key:key start:string end:string [count:integer]")
        .complexity("O(log(N)+M) for M of N elements")
        .since("8.4.0");
    module
        .command("vrandmember", AtLeast(2), handlers::random)
        .flags(Flags::READONLY)
        .tips(&["nondeterministic_output"])
        .summary("Picks random elements of a vector set.")
        .arguments("key:key [count:integer]")
        .complexity("O(M*log(N)) for M of N elements");
}

fn declare_lookups(module: &mut Module) {
    const FAST_READ: Flags = Flags::READONLY.union(Flags::FAST);

    module
        .command("vcard", Exactly(2), handlers::len)
        .flags(FAST_READ)
        .summary("Counts the elements of a vector set.")
        .arguments("key:key")
        .complexity("O(1)");
    module
        .command("vdim", Exactly(2), handlers::dimensions)
        .flags(FAST_READ)
        .summary("Reads the dimensions of the vectors in a vector set.")
        .arguments("key:key")
        .complexity("O(1)");
    module
        .command("vinfo", Exactly(2), handlers::info)
        .flags(FAST_READ)
        .summary("Reads the settings and counts of a vector set.")
        .arguments("key:key")
        .complexity("O(1)");
    module
        .command("vemb", AtLeast(3), handlers::embedding)
        .flags(FAST_READ)
        .summary("Reads the vector of an element of a vector set.")
        .arguments("key:key element:string [raw=RAW]")
        .complexity("O(log(N)) for N elements");
    module
        .command("vgetattr", Exactly(3), handlers::attributes)
        .flags(FAST_READ)
        .summary("Reads the attributes of an element of a vector set.")
        .arguments("key:key element:string")
        .complexity("O(log(N)) for N elements");
    module
        .command("vlinks", AtLeast(3), handlers::links)
        .flags(FAST_READ)
        .summary("Lists the neighbours of an element in the graph of a vector set.")
        .arguments("key:key element:string [withscores=WITHSCORES]")
        .complexity("O(log(N)) for N elements");
    module
        .command("vismember", Exactly(3), handlers::contains)
        .flags(Flags::READONLY)
        .summary("Tells whether a vector set has an element.")
        .arguments("key:key element:string")
        .complexity("O(log(N)) for N elements")
        .since("8.2.0");
}
