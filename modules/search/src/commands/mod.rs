//! The commands FT.*: their declarations, and their handlers.

mod config;
mod definitions;
mod documents;
mod hybrid;
mod info;
mod queries;
mod report;
mod results;
mod shape;
mod shards;
mod spelling;
mod suggestions;
mod texts;

use ferrokit_module::Arity::{self, AtLeast, Exactly};
use ferrokit_module::{Access, Call, Categories, Declaration, Flags, Keys, Module, Outcome};

const PER_DEFINITION: &str = "O(N) where N is the size of all definitions";
const PER_MATCH: &str = "O(N) where N is the number of documents that the conditions match";

fn local<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    let command = module.command(name, arity, handler).categories(Categories::SEARCH);
    command.flags(Flags::LOCKS_ITSELF | Flags::CHECKS_ACCESS)
}

fn read<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    local(module, name, arity, handler)
        .flags(Flags::READONLY | Flags::ALL_SHARDS)
        .complexity(PER_DEFINITION)
}

fn write<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    local(module, name, arity, handler)
        .flags(Flags::WRITE | Flags::ALL_SHARDS)
        .complexity(PER_DEFINITION)
}

pub(crate) fn declare(module: &mut Module) {
    declare_indexes(module);
    declare_aliases(module);
    declare_words(module);
    declare_suggestions(module);
    declare_queries(module);
    declare_documents(module);
    declare_subcommands(module);
    for (declaration, _) in &mut module.commands {
        declaration.since.get_or_insert("1.0.0");
        declaration.group("search");
    }
}

fn declare_indexes(module: &mut Module) {
    write(module, "ft.create", AtLeast(3), definitions::create)
        .flags(Flags::DENYOOM)
        .summary("Creates an index of hashes or JSON documents.")
        .arguments(
            "index:string [type=ON(hash=HASH|json=JSON)] [prefixes=PREFIX{count:integer prefix:string...}] \
             [filter:string=FILTER] [language:string=LANGUAGE] [language-field:string=LANGUAGE_FIELD] \
             [score:double=SCORE] [score-field:string=SCORE_FIELD] [payload-field:string=PAYLOAD_FIELD] \
             [maxtextfields=MAXTEXTFIELDS] [seconds:integer=TEMPORARY] [nooffsets=NOOFFSETS] [nohl=NOHL] \
             [nofields=NOFIELDS] [nofreqs=NOFREQS] [stopwords=STOPWORDS{count:integer [word:string...]}] \
             [skipinitialscan=SKIPINITIALSCAN] schema=SCHEMA \
             field{identifier:string [name:string=AS] type(text=TEXT|tag=TAG|numeric=NUMERIC|geo=GEO|vector=VECTOR) \
             [option:string...]}...",
        );
    write(module, "ft.alter", AtLeast(6), definitions::alter)
        .flags(Flags::DENYOOM)
        .summary("Adds fields to an index.")
        .arguments("index:string [skipinitialscan=SKIPINITIALSCAN] schema=SCHEMA add=ADD field:string option:string...");
    write(module, "ft.dropindex", AtLeast(2), definitions::drop_index)
        .categories(Categories::DANGEROUS)
        .summary("Removes an index, and with DD its documents.")
        .arguments("index:string [delete-documents=DD]")
        .complexity("With DD, O(N) where N is the number of documents");
    read(module, "ft._list", Exactly(1), definitions::list)
        .categories(Categories::ADMIN)
        .summary("Returns the names of all indexes.");
    // As in Redis, it is not in the category `read`.
    local(module, "ft.info", Exactly(2), info::info)
        .flags(Flags::UNDECLARED_KEYS | Flags::ALL_SHARDS)
        .summary("Returns the definition of an index, its size and its progress.")
        .arguments("index:string")
        .complexity("O(N) where N is the number of fields");
    read(module, "ft.tagvals", Exactly(3), definitions::tag_values)
        .categories(Categories::DANGEROUS)
        .summary("Returns the different tags of a field.")
        .arguments("index:string field:string")
        .complexity("O(N log N) where N is the number of different tags");
}

fn declare_aliases(module: &mut Module) {
    write(module, "ft.aliasadd", Exactly(3), async |call| {
        definitions::set_alias(call, false).await
    })
    .flags(Flags::DENYOOM)
    .summary("Gives an index a further name.")
    .arguments("alias:string index:string");
    write(module, "ft.aliasupdate", Exactly(3), async |call| {
        definitions::set_alias(call, true).await
    })
    .flags(Flags::DENYOOM)
    .summary("Gives an index a further name, which another may have had.")
    .arguments("alias:string index:string");
    write(module, "ft.aliasdel", Exactly(2), definitions::remove_alias)
        .summary("Removes an alias.")
        .arguments("alias:string");
    read(module, "ft.aliaslist", Exactly(2), definitions::aliases)
        .summary("Returns the aliases of an index.")
        .arguments("index:string");
}

fn declare_words(module: &mut Module) {
    write(module, "ft.synupdate", AtLeast(4), definitions::add_synonyms)
        .flags(Flags::DENYOOM)
        .summary("Adds words to a group of synonyms.")
        .arguments("index:string group:string [skipinitialscan=SKIPINITIALSCAN] word:string...");
    read(module, "ft.syndump", Exactly(2), definitions::synonyms)
        .summary("Returns the words that have synonyms, with their groups.")
        .arguments("index:string");
    write(module, "ft.dictadd", AtLeast(3), definitions::add_to_dictionary)
        .flags(Flags::DENYOOM)
        .summary("Adds words to a dictionary.")
        .arguments("dictionary:string word:string...");
    write(module, "ft.dictdel", AtLeast(3), definitions::remove_from_dictionary)
        .summary("Removes words from a dictionary.")
        .arguments("dictionary:string word:string...");
    read(module, "ft.dictdump", Exactly(2), definitions::dictionary)
        .summary("Returns the words of a dictionary.")
        .arguments("dictionary:string");
    read(module, "ft.spellcheck", AtLeast(3), spelling::check)
        .summary("Suggests corrections for the words of a query that no document has.")
        .arguments(
            "index:string query:string [distance:integer=DISTANCE] \
             [terms=TERMS{use(include=INCLUDE|exclude=EXCLUDE) dictionary:string}..+] [dialect:integer=DIALECT]",
        )
        .complexity("O(N) for each word, where N is the number of similar words and of those in the dictionaries");
}

fn declare_suggestions(module: &mut Module) {
    const PER_SUGGESTION: &str = "O(log N) where N is the number of suggestions";
    local(module, "ft.sugadd", AtLeast(4), suggestions::add)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Adds a suggestion to a dictionary for auto-completion, or changes its weight.")
        .arguments("key:key text:string weight:double [increment=INCR] [payload:string=PAYLOAD]")
        .complexity(PER_SUGGESTION);
    local(module, "ft.sugget", AtLeast(3), suggestions::get)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the best suggestions that begin with a prefix.")
        .arguments(
            "key:key prefix:string [fuzzy=FUZZY] [withscores=WITHSCORES] [withpayloads=WITHPAYLOADS] \
             [count:integer=MAX]",
        )
        .complexity("O(N) where N is the number of suggestions with the prefix, or MAX for a prefix of one or two characters");
    local(module, "ft.sugdel", Exactly(3), suggestions::delete)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes a suggestion.")
        .arguments("key:key text:string")
        .complexity(PER_SUGGESTION);
    local(module, "ft.suglen", Exactly(2), suggestions::len)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the number of suggestions in a dictionary.")
        .arguments("key:key")
        .complexity("O(1)");
}

fn declare_queries(module: &mut Module) {
    read(module, "ft.search", AtLeast(3), queries::search)
        .summary("Returns one page of the documents that match a query.")
        .arguments(
            "index:string query:string [nocontent=NOCONTENT] [verbatim=VERBATIM] [nostopwords=NOSTOPWORDS] \
             [withscores=WITHSCORES] [withpayloads=WITHPAYLOADS] [withsortkeys=WITHSORTKEYS] \
             [filter=FILTER{field:string min:double max:double}..+] \
             [geofilter=GEOFILTER{field:string longitude:double latitude:double radius:double unit:string}..+] \
             [inkeys=INKEYS{count:integer name:string...}] [infields=INFIELDS{count:integer field:string...}] \
             [return=RETURN{count:integer property{identifier:string [name:string=AS]}...}] \
             [summarize=SUMMARIZE{[fields=FIELDS{count:integer field:string...}] [fragments:integer=FRAGS] \
             [words:integer=LEN] [separator:string=SEPARATOR]}] \
             [highlight=HIGHLIGHT{[fields=FIELDS{count:integer field:string...}] [tags=TAGS{open:string close:string}]}] \
             [slop:integer=SLOP] [milliseconds:integer=TIMEOUT] [inorder=INORDER] [language:string=LANGUAGE] \
             [scorer:string=SCORER] [payload:string=PAYLOAD] \
             [sortby=SORTBY{property:string [order(asc=ASC|desc=DESC)]}] [limit=LIMIT{offset:integer count:integer}] \
             [params=PARAMS{count:integer parameter{name:string value:string}...}] [dialect:integer=DIALECT]",
        )
        .complexity(PER_MATCH);
    read(module, "ft.aggregate", AtLeast(3), queries::aggregate)
        .summary("Groups, transforms and sorts the documents that match a query.")
        .arguments(
            "index:string query:string [verbatim=VERBATIM] [addscores=ADDSCORES] [scorer:string=SCORER] \
             [load=LOAD{count:string [property:string...]}] [milliseconds:integer=TIMEOUT] \
             [step(groupby=GROUPBY{count:integer [property:string...] \
             [reduce=REDUCE{function:string count:integer [argument:string...] [name:string=AS]}..+]}|\
             sortby=SORTBY{count:integer by{property:string [order(asc=ASC|desc=DESC)]}... [rows:integer=MAX]}|\
             apply=APPLY{expression:string name:string=AS}|filter:string=FILTER|\
             limit=LIMIT{offset:integer count:integer})...] \
             [cursor=WITHCURSOR{[rows:integer=COUNT] [milliseconds:integer=MAXIDLE]}] \
             [params=PARAMS{count:integer parameter{name:string value:string}...}] [dialect:integer=DIALECT]",
        )
        .complexity(PER_MATCH);
    read(module, "ft.hybrid", AtLeast(7), hybrid::hybrid)
        .since("8.4.0")
        .summary("Fuses the best matches of a text query and of a vector query into one ranking.")
        .arguments(
            "index:string search=SEARCH{query:string [scorer:string=SCORER] [name:string=YIELD_SCORE_AS]} \
             vsim=VSIM{field:string vector:string \
             [method(knn=KNN{count:integer k:integer=K [ef-runtime:integer=EF_RUNTIME]}|\
             range=RANGE{count:integer radius:double=RADIUS [epsilon:double=EPSILON]})] \
             [filter=FILTER{[count:integer] query:string [policy=POLICY(adhoc=ADHOC|batches=BATCHES)]}] \
             [name:string=YIELD_SCORE_AS]} \
             [combine=COMBINE{method(rrf=RRF{count:integer [constant:double=CONSTANT]}|\
             linear=LINEAR{count:integer [alpha:double=ALPHA] [beta:double=BETA]}) \
             [window:integer=WINDOW] [name:string=YIELD_SCORE_AS]}] \
             [load=LOAD{count:string [property:string...]}] \
             [step(groupby=GROUPBY{count:integer [property:string...] \
             [reduce=REDUCE{function:string count:integer [argument:string...] [name:string=AS]}..+]}|\
             apply=APPLY{expression:string name:string=AS}|filter:string=FILTER)...] \
             [order(sortby=SORTBY{count:integer by{property:string [order(asc=ASC|desc=DESC)]}...}|nosort=NOSORT)] \
             [limit=LIMIT{offset:integer count:integer}] \
             [params=PARAMS{count:integer parameter{name:string value:string}...}] [milliseconds:integer=TIMEOUT]",
        )
        .complexity("That of its two queries");
    read(module, "ft.profile", AtLeast(5), queries::profile)
        .summary("Runs a query, and adds what each of its conditions costs.")
        .arguments("index:string command(search=SEARCH|aggregate=AGGREGATE|hybrid=HYBRID) [limited=LIMITED] query:string=QUERY [option:string...]")
        .complexity(PER_MATCH);
    for (name, as_lines, summary) in [
        ("ft.explain", false, "Shows how a query is understood."),
        ("ft.explaincli", true, "Shows how a query is understood, as an array of lines."),
    ] {
        read(module, name, AtLeast(3), async move |call| queries::explain(call, as_lines).await)
            .summary(summary)
            .arguments("index:string query:string [option:string...]")
            .complexity("O(N) where N is the length of the query");
    }
}

fn declare_documents(module: &mut Module) {
    const PER_FIELD: &str = "O(N) where N is the size of the documents";
    local(module, "ft.get", Exactly(3), async |call| documents::get(call, false).await)
        .flags(Flags::READONLY | Flags::UNDECLARED_KEYS)
        .keys(Keys::at(2, Access::READ))
        .summary("Returns a document of an index.")
        .arguments("index:string key:key")
        .complexity(PER_FIELD)
        .replaced("2.0.0", "`HGETALL`");
    local(module, "ft.mget", AtLeast(3), async |call| documents::get(call, true).await)
        .flags(Flags::READONLY | Flags::UNDECLARED_KEYS)
        .keys(Keys::rest(2, Access::READ))
        .summary("Returns documents of an index.")
        .arguments("index:string key:key...")
        .complexity(PER_FIELD)
        .replaced("2.0.0", "`HGETALL`");
    local(module, "ft.del", AtLeast(3), documents::delete)
        .flags(Flags::WRITE | Flags::UNDECLARED_KEYS)
        .keys(Keys::at(2, Access::RM | Access::DELETE))
        .summary("Deletes a document of an index.")
        .arguments("index:string key:key [delete-document=DD]")
        .complexity("O(1)")
        .replaced("2.0.0", "`DEL`");
}

fn declare_subcommands(module: &mut Module) {
    for (name, summary) in [
        ("ft.cursor", "Reads the rows of an aggregation in batches."),
        ("ft.debug", "Shows the inner state of an index."),
        ("ft.config", "Reads and changes the parameters of the search module."),
    ] {
        module.container(name).summary(summary).complexity("Depends on the subcommand");
    }
    local(module, "ft.cursor|read", AtLeast(4), queries::read_cursor)
        .flags(Flags::READONLY)
        .summary("Returns further rows of an aggregation.")
        .arguments("index:string cursor:integer [rows:integer=COUNT]")
        .complexity("O(N) where N is the number of documents that are read for the rows");
    local(module, "ft.cursor|del", Exactly(4), queries::delete_cursor)
        .flags(Flags::READONLY)
        .summary("Removes a cursor.")
        .arguments("index:string cursor:integer")
        .complexity("O(N) where N is the number of rows that it holds");
    local(module, "ft.debug|ttl", Exactly(3), definitions::time_to_live)
        .flags(Flags::ADMIN)
        .summary("Returns the seconds after which a temporary index goes, unless it is used.")
        .arguments("index:string")
        .complexity("O(1)");
    local(module, "ft.config|get", Exactly(3), config::get)
        .flags(Flags::ADMIN)
        .summary("Returns parameters by their old names.")
        .arguments("option:pattern")
        .complexity("O(1)");
    local(module, "ft.config|set", Exactly(4), config::set)
        .flags(Flags::ADMIN | Flags::NOSCRIPT)
        .summary("Changes a parameter by its old name.")
        .arguments("option:string value:string")
        .complexity("O(1)");
}
