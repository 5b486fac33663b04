//! The commands `GRAPH.*`. Their replies and error texts are those of FalkorDB.

mod compact;
mod config;
mod keys;
mod output;
mod plain;
mod query;
mod slow_log;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Flags, Keys, Module};

const READS: Flags = Flags::READONLY.union(Flags::LOCKS_ITSELF);
const REMOVES: Flags = Flags::WRITE.union(Flags::LOCKS_ITSELF);
const ADDS: Flags = REMOVES.union(Flags::DENYOOM);
const READ_AND_CHANGED: Access = Access::CHANGED.union(Access::ACCESS);

const QUERY: &str = "graph:key query:string [compact=--COMPACT] [milliseconds:integer=TIMEOUT] \
                     [version:integer=VERSION]";
const QUERY_COST: &str = "O(N) where N is the number of nodes and edges that the query touches";
const GRAPH_COST: &str = "O(N) where N is the size of the graph";
const CONSTRAINT: &str = "graph:key kind(unique=UNIQUE|mandatory=MANDATORY) \
                          entity(label:string=NODE|type:string=RELATIONSHIP) \
                          count:integer=PROPERTIES property:string...";

pub(crate) fn declare(module: &mut Module) {
    declare_queries(module);
    declare_keys(module);
    declare_subcommands(module);
}

fn declare_queries(module: &mut Module) {
    module
        .command("graph.query", AtLeast(3), query::query)
        .flags(ADDS)
        .keys(Keys::at(1, READ_AND_CHANGED))
        .summary("Runs a Cypher query. Creates the graph if it does not exist.")
        .arguments(QUERY)
        .complexity(QUERY_COST);
    module
        .command("graph.ro_query", AtLeast(3), query::read_only_query)
        .flags(READS)
        .keys(Keys::at(1, Access::READ))
        .summary("Runs a Cypher query that only reads.")
        .arguments(QUERY)
        .complexity(QUERY_COST);
    module
        .command("graph.explain", AtLeast(3), query::explain)
        .flags(READS)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the plan of a query, without running it.")
        .arguments(QUERY)
        .complexity("O(N) where N is the length of the query");
    module
        .command("graph.profile", AtLeast(3), query::profile)
        .flags(ADDS)
        .keys(Keys::at(1, READ_AND_CHANGED))
        .summary("Runs a query, and returns its plan with the rows and the time of each operator.")
        .arguments(QUERY)
        .complexity(QUERY_COST);
    module
        .command("graph.slowlog", AtLeast(2), slow_log::show)
        .flags(READS)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns or forgets the slowest queries of a graph.")
        .arguments("graph:key [reset=RESET]")
        .complexity("O(1)");
}

fn declare_keys(module: &mut Module) {
    module
        .command("graph.delete", Exactly(2), keys::delete)
        .flags(REMOVES)
        .keys(Keys::at(1, Access::RM | Access::DELETE))
        .summary("Deletes a graph.")
        .arguments("graph:key")
        .complexity("O(1)");
    module
        .command("graph.copy", Exactly(3), keys::copy)
        .flags(ADDS)
        .keys(Keys::at(1, Access::READ))
        .keys(Keys::at(2, Access::OW | Access::INSERT))
        .summary("Copies a graph with its indexes and constraints to a new key.")
        .arguments("source:key destination:key#1")
        .complexity(GRAPH_COST);
    module
        .command("graph.list", Exactly(1), keys::list)
        .flags(READS | Flags::UNDECLARED_KEYS | Flags::CHECKS_ACCESS | Flags::ALL_SHARDS)
        .summary("Lists the keys of all graphs.")
        .complexity("O(N) where N is the number of graphs. The first call reads all keys.");
    module
        .command("graph.verify", Exactly(2), keys::verify)
        .flags(READS)
        .keys(Keys::at(1, Access::READ))
        .summary("Checks that the edges, counts, indexes and constraints of a graph agree.")
        .arguments("graph:key")
        .complexity(GRAPH_COST);
    module
        .command("graph.apply", Exactly(3), keys::apply)
        .flags(ADDS)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Repeats a change from a feed on a copy of a graph.")
        .arguments("graph:key change:string")
        .complexity("O(N) where N is the size of the change");
}

fn declare_subcommands(module: &mut Module) {
    module.container("graph.constraint").summary("Creates and drops the constraints of a graph.");
    module
        .command("graph.constraint|create", AtLeast(9), keys::create_constraint)
        .flags(ADDS)
        .keys(Keys::at(2, Access::CHANGED))
        .summary("Creates a constraint, and checks the existing data.")
        .arguments(CONSTRAINT)
        .complexity("O(N) where N is the number of nodes or edges that it covers");
    module
        .command("graph.constraint|drop", AtLeast(9), keys::drop_constraint)
        .flags(REMOVES)
        .keys(Keys::at(2, Access::CHANGED))
        .summary("Removes a constraint.")
        .arguments(CONSTRAINT)
        .complexity("O(1)");
    module.container("graph.config").summary("Reads and changes the parameters of graphs.");
    module
        .command("graph.config|get", Exactly(3), config::get)
        .summary("Returns a parameter by its name in FalkorDB, or all for `*`.")
        .arguments("name:string")
        .complexity("O(1)");
    module
        .command("graph.config|set", AtLeast(4), config::set)
        .flags(Flags::ADMIN | Flags::NOSCRIPT)
        .summary("Changes parameters by their names in FalkorDB.")
        .arguments("data{name:string value:integer}...")
        .complexity("O(1)");
}
