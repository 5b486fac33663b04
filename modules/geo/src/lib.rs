//! Geospatial indexes as a module of the server: GEOADD, GEODIST, GEOSEARCH and others.
//!
//! As in Redis, an index is a sorted set whose scores are positions. So the module adds no value
//! type, and the embedded library can read an index too.

#![forbid(unsafe_code)]

mod request;

use ferrokit_module::Arity::{self, AtLeast};
use ferrokit_module::builtin::AddConditions;
use ferrokit_module::geo::{Center, Found, NO_SUCH_MEMBER, Position};
use ferrokit_module::{
    Access, Call, Categories, Declaration, Flags, Keys, Module, Outcome, Refusal, Reply, replies,
};
use smallvec::SmallVec;

use self::request::{Form, Request, Store, position, unit_meters};

/// The module. The server includes it by itself.
pub fn module() -> Module {
    let mut module = Module::new("geo", 1);
    declare(&mut module);
    for (declaration, _) in &mut module.commands {
        declaration.since.get_or_insert("3.2.0");
        declaration.group("geo").categories(Categories::GEO).flags(Flags::LOCKS_ITSELF);
    }
    module
}

fn read<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    module.command(name, arity, handler).flags(Flags::READONLY).keys(Keys::at(1, Access::READ))
}

fn declare(module: &mut Module) {
    module
        .command("geoadd", AtLeast(5), add)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Stores members with their positions.")
        .arguments(
            "key:key [condition(nx=NX|xx=XX)@6.2.0] [change=CH@6.2.0] data{longitude:double \
             latitude:double member:string}...",
        )
        .complexity("O(M*log(N)) for M of N members");
    read(module, "geodist", AtLeast(4), distance)
        .summary("Measures how far two members are apart.")
        .arguments("key:key member1:string member2:string [unit(m=M|km=KM|ft=FT|mi=MI)]")
        .complexity("O(1)");
    read(module, "geohash", AtLeast(2), async |call| locate(call, write_geohash).await)
        .summary("Reads the positions of members as geohashes.")
        .arguments("key:key [member:string...]")
        .complexity("O(N) for N members");
    read(module, "geopos", AtLeast(2), async |call| locate(call, write_position).await)
        .summary("Reads the positions of members in degrees.")
        .arguments("key:key [member:string...]")
        .complexity("O(N) for N members");
    module
        .command("georadius", AtLeast(6), async |call| {
            search(call, Form::Radius, Store::Allowed).await
        })
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::UNDECLARED_KEYS)
        .keys(Keys::at(1, Access::READ))
        .keys(Keys::behind("STORE", 6, Access::WRITTEN))
        .keys(Keys::behind("STOREDIST", 6, Access::WRITTEN))
        .summary("Finds the members around a position; can store them.")
        .arguments(
            "key:key longitude:double latitude:double radius:double unit(m=M|km=KM|ft=FT|\
             mi=MI) [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
             [count-block{count:integer=COUNT [any=ANY@6.2.0]}] [order(asc=ASC|desc=DESC)] \
             [store(storekey:key=STORE#1\"key\"|storedistkey:key=STOREDIST#2\"key\")]",
        )
        .complexity("O(log(N)+M*log(M)) for N members, of which M are in or near the area")
        .replaced("6.2.0", "`GEOSEARCH`");
    read(module, "georadius_ro", AtLeast(6), async |call| {
        search(call, Form::Radius, Store::Refused).await
    })
    .summary("Finds the members around a position.")
    .arguments(
        "key:key longitude:double latitude:double radius:double unit(m=M|km=KM|ft=FT|\
         mi=MI) [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
         [count-block{count:integer=COUNT [any=ANY@6.2.0]}] [order(asc=ASC|desc=DESC)]",
    )
    .complexity("O(log(N)+M*log(M)) for N members, of which M are in or near the area")
    .since("3.2.10")
    .replaced("6.2.0", "`GEOSEARCH`");
    module
        .command("georadiusbymember", AtLeast(5), async |call| {
            search(call, Form::RadiusByMember, Store::Allowed).await
        })
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::UNDECLARED_KEYS)
        .keys(Keys::at(1, Access::READ))
        .keys(Keys::behind("STORE", 5, Access::WRITTEN))
        .keys(Keys::behind("STOREDIST", 5, Access::WRITTEN))
        .summary("Finds the members around a member; can store them.")
        .arguments(
            "key:key member:string radius:double unit(m=M|km=KM|ft=FT|mi=MI) \
             [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
             [count-block{count:integer=COUNT [any=ANY]}] [order(asc=ASC|desc=DESC)] \
             [store(storekey:key=STORE#1\"key\"|storedistkey:key=STOREDIST#2\"key\")]",
        )
        .complexity("O(log(N)+M*log(M)) for N members, of which M are in or near the area")
        .replaced("6.2.0", "`GEOSEARCH`");
    read(module, "georadiusbymember_ro", AtLeast(5), async |call| {
        search(call, Form::RadiusByMember, Store::Refused).await
    })
    .summary("Finds the members around a member.")
    .arguments(
        "key:key member:string radius:double unit(m=M|km=KM|ft=FT|mi=MI) \
         [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
         [count-block{count:integer=COUNT [any=ANY]}] [order(asc=ASC|desc=DESC)]",
    )
    .complexity("O(log(N)+M*log(M)) for N members, of which M are in or near the area")
    .since("3.2.10")
    .replaced("6.2.0", "`GEOSEARCH`");
    read(module, "geosearch", AtLeast(7), async |call| {
        search(call, Form::Search, Store::Refused).await
    })
    .summary("Finds the members in a circle, a rectangle or a polygon.")
    .arguments(
        "key:key [from(member:string=FROMMEMBER|fromlonlat=FROMLONLAT{longitude:double \
         latitude:double})] by(circle{radius:double=BYRADIUS unit(m=M|km=KM|ft=FT|\
         mi=MI)}|box{width:double=BYBOX height:double unit(m=M|km=KM|ft=FT|mi=MI)}|\
         polygon=BYPOLYGON{count:integer vertex{longitude:double latitude:double}...}) \
         [order(asc=ASC|desc=DESC)] [count-block{count:integer=COUNT [any=ANY]}] \
         [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH]",
    )
    .complexity("O(log(N)+M*log(M)) for N members, of which M are in or near the area")
    .since("6.2.0");
    module
        .command("geosearchstore", AtLeast(8), async |call| {
            search(call, Form::SearchStore, Store::Refused).await
        })
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .keys(Keys::at(2, Access::READ))
        .summary("Copies the members in a circle, a rectangle or a polygon to a key.")
        .arguments(
            "destination:key source:key#1 [from(member:string=FROMMEMBER|\
             fromlonlat=FROMLONLAT{longitude:double latitude:double})] \
             by(circle{radius:double=BYRADIUS unit(m=M|km=KM|ft=FT|mi=MI)}|\
             box{width:double=BYBOX height:double unit(m=M|km=KM|ft=FT|mi=MI)}|\
             polygon=BYPOLYGON{count:integer vertex{longitude:double latitude:double}...}) \
             [order(asc=ASC|desc=DESC)] [count-block{count:integer=COUNT [any=ANY]}] \
             [storedist=STOREDIST]",
        )
        .complexity("O(log(N)+M*log(M)) for N members, of which M are in or near the area")
        .since("6.2.0");
}

async fn add(call: &mut Call<'_>) -> Outcome {
    let is_option =
        |index: &usize| ["nx", "xx", "ch"].iter().any(|word| call.args.is(*index, word));
    let first = (2..call.args.len()).find(|index| !is_option(index)).ok_or(Refusal::SYNTAX)?;
    let has = |word: &str| (2..first).any(|index| call.args.is(index, word));
    let if_absent = has("nx");
    let if_present = has("xx");
    let counts_changed = has("ch");
    if !(call.args.len() - first).is_multiple_of(3) || if_absent && if_present {
        return Err(Refusal::SYNTAX);
    }
    let mut members = SmallVec::<[(&[u8], Position); 2]>::new();
    for index in (first..call.args.len()).step_by(3) {
        members.push((call.args.at(index + 2), position(call, index)?));
    }
    let conditions = AddConditions { if_absent, if_present, ..AddConditions::default() };
    let added = call.db.geo_add(call.args.at(1), &members, conditions).await?;
    call.reply.count(if counts_changed { added.changed } else { added.new });
    Ok(())
}

/// GEOPOS and GEOHASH.
async fn locate(call: &mut Call<'_>, write: fn(&mut Reply, Option<Position>)) -> Outcome {
    let members = call.args.from(2).collect::<SmallVec<[_; 4]>>();
    call.reply.array(members.len());
    call.db
        .geo_positions(call.args.at(1), &members, &mut |position| write(call.reply, position))
        .await
}

async fn distance(call: &mut Call<'_>) -> Outcome {
    let unit = match call.args.len() {
        4 => 1.0,
        5 => unit_meters(call, 4)?,
        _ => return Err(Refusal::SYNTAX),
    };
    match call.db.geo_distance(call.args.at(1), call.args.at(2), call.args.at(3)).await? {
        Some(meters) => write_distance(call.reply, meters / unit),
        None => call.reply.null(),
    }
    Ok(())
}

async fn search(call: &mut Call<'_>, form: Form, store: Store) -> Outcome {
    let key = call.args.at(if form == Form::SearchStore { 2 } else { 1 });
    let mut request = Request::new(store);
    let search = match request.parse(call, form) {
        Ok(search) => search,
        Err(refusal) => {
            if check_index(call, key, request.center).await? || form != Form::RadiusByMember {
                return Err(refusal);
            }
            request.parse_without_radius(call)?
        }
    };
    let polygon = request.polygon.as_ref();
    if let Some(destination) = request.destination(form) {
        call.reply.count(call.db.geo_search_within_into(key, search, polygon, destination).await?);
    } else {
        let found = call.db.geo_search_within(key, search, polygon).await?;
        call.reply.array(found.len());
        let write = |reply: &mut Reply, found: &Found| write_found(reply, found, &request);
        replies::each(call.reply, found, |found| found.member.len(), write).await;
    }
    Ok(())
}

/// Looks for the errors that Redis reports before a wrong argument: a wrong type, and an unknown
/// member among the earlier arguments. Returns whether the key exists.
async fn check_index(
    call: &mut Call<'_>,
    key: &[u8],
    center: Option<Center<'_>>,
) -> Result<bool, Refusal> {
    let Some(Center::Member(member)) = center else {
        return Ok(call.db.sorted_set_len(key).await? > 0);
    };
    let mut score = None;
    let exists = call.db.sorted_set_scores(key, &[member], &mut |it| score = it).await?;
    if exists && score.is_none() { Err(NO_SUCH_MEMBER) } else { Ok(exists) }
}

fn write_found(reply: &mut Reply, found: &Found, request: &Request<'_>) {
    if request.details() > 0 {
        reply.array(1 + request.details());
    }
    reply.bulk(&found.member);
    if request.shows_distance {
        write_distance(reply, found.distance_meters / request.unit_meters);
    }
    if request.shows_score {
        reply.integer(found.score as i64);
    }
    if request.shows_position {
        write_position(reply, Some(Position::from_score(found.score)));
    }
}

/// Writes a string with four decimals, in both protocols.
fn write_distance(reply: &mut Reply, distance: f64) {
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    reply.bulk(format!("{}.{:04}", scaled / 10_000, scaled % 10_000).as_bytes());
}

fn write_position(reply: &mut Reply, position: Option<Position>) {
    let Some(position) = position else { return reply.null_array() };
    reply.array(2);
    for degrees in [position.longitude(), position.latitude()] {
        reply.printed_double(format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.'));
    }
}

fn write_geohash(reply: &mut Reply, position: Option<Position>) {
    match position {
        Some(position) => reply.bulk(&position.geohash()),
        None => reply.null(),
    }
}
