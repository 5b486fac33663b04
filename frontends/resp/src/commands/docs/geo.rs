//! COMMAND DOCS of the commands on geospatial indexes, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes(
        "geoadd",
        "key:key [condition(nx=NX|xx=XX)@6.2.0] [change=CH@6.2.0] data{longitude:double \
         latitude:double member:string}...",
    ),
    takes("geodist", "key:key member1:string member2:string [unit(m=M|km=KM|ft=FT|mi=MI)]"),
    takes("geohash", "key:key [member:string...]"),
    takes("geopos", "key:key [member:string...]"),
    takes(
        "georadius",
        "key:key longitude:double latitude:double radius:double unit(m=M|km=KM|ft=FT|mi=MI) \
         [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
         [count-block{count:integer=COUNT [any=ANY@6.2.0]}] [order(asc=ASC|desc=DESC)] \
         [store(storekey:key=STORE#1\"key\"|storedistkey:key=STOREDIST#2\"key\")]",
    )
    .replaced("6.2.0", "`GEOSEARCH`"),
    takes(
        "georadius_ro",
        "key:key longitude:double latitude:double radius:double unit(m=M|km=KM|ft=FT|mi=MI) \
         [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
         [count-block{count:integer=COUNT [any=ANY@6.2.0]}] [order(asc=ASC|desc=DESC)]",
    )
    .replaced("6.2.0", "`GEOSEARCH`"),
    takes(
        "georadiusbymember",
        "key:key member:string radius:double unit(m=M|km=KM|ft=FT|mi=MI) \
         [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
         [count-block{count:integer=COUNT [any=ANY]}] [order(asc=ASC|desc=DESC)] \
         [store(storekey:key=STORE#1\"key\"|storedistkey:key=STOREDIST#2\"key\")]",
    )
    .replaced("6.2.0", "`GEOSEARCH`"),
    takes(
        "georadiusbymember_ro",
        "key:key member:string radius:double unit(m=M|km=KM|ft=FT|mi=MI) \
         [withcoord=WITHCOORD] [withdist=WITHDIST] [withhash=WITHHASH] \
         [count-block{count:integer=COUNT [any=ANY]}] [order(asc=ASC|desc=DESC)]",
    )
    .replaced("6.2.0", "`GEOSEARCH`"),
    takes(
        "geosearch",
        "key:key from(member:string=FROMMEMBER|fromlonlat=FROMLONLAT{longitude:double \
         latitude:double}) by(circle{radius:double=BYRADIUS unit(m=M|km=KM|ft=FT|mi=MI)}|\
         box{width:double=BYBOX height:double unit(m=M|km=KM|ft=FT|mi=MI)}) [order(asc=ASC|\
         desc=DESC)] [count-block{count:integer=COUNT [any=ANY]}] [withcoord=WITHCOORD] \
         [withdist=WITHDIST] [withhash=WITHHASH]",
    ),
    takes(
        "geosearchstore",
        "destination:key source:key#1 from(member:string=FROMMEMBER|\
         fromlonlat=FROMLONLAT{longitude:double latitude:double}) \
         by(circle{radius:double=BYRADIUS unit(m=M|km=KM|ft=FT|mi=MI)}|\
         box{width:double=BYBOX height:double unit(m=M|km=KM|ft=FT|mi=MI)}) [order(asc=ASC|\
         desc=DESC)] [count-block{count:integer=COUNT [any=ANY]}] [storedist=STOREDIST]",
    ),
];
