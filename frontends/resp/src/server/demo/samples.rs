//! The data of the demo: a shop for tools, with a value of every type that the build has.

use super::script::Script;

pub(super) const CUSTOMERS: u64 = 400;
pub(super) const PRODUCTS: u64 = (MATERIALS.len() * TOOLS.len()) as u64;
pub(super) const ORDERS: u64 = 300;
pub(super) const SENSORS: [(&str, f64); 3] = [("forge", 38.0), ("office", 21.0), ("yard", 12.0)];

const MATERIALS: [&str; 6] = ["Steel", "Brass", "Iron", "Copper", "Titanium", "Bronze"];
/// Each with its category and its use.
const TOOLS: [(&str, &str, &str); 10] = [
    ("hammer", "striking", "drives nails and shapes hot metal"),
    ("mallet", "striking", "taps joints together without a mark"),
    ("chisel", "cutting", "cuts clean edges in wood and stone"),
    ("saw", "cutting", "cuts pipes, rods and sheets"),
    ("file", "cutting", "smooths rough edges of metal"),
    ("wrench", "fastening", "tightens nuts and bolts"),
    ("clamp", "fastening", "holds wood while glue sets"),
    ("ruler", "measuring", "measures to half a millimetre"),
    ("caliper", "measuring", "measures pipes and bolts"),
    ("anvil", "striking", "takes the blows that shape metal"),
];
/// Each with its longitude and latitude.
const CITIES: [(&str, f64, f64); 6] = [
    ("Sheffield", -1.47, 53.38),
    ("Solingen", 7.08, 51.17),
    ("Toledo", -4.02, 39.86),
    ("Thiers", 3.55, 45.86),
    ("Eskilstuna", 16.51, 59.37),
    ("Maniago", 12.71, 46.17),
];

pub(super) fn add_all(script: &mut Script) {
    add_strings(script);
    add_customers(script);
    add_collections(script);
    add_orders(script);
    add_products(script);
    if cfg!(feature = "timeseries") {
        add_series(script);
    }
    if cfg!(feature = "probabilistic") {
        add_sketches(script);
    }
    if cfg!(feature = "graph") {
        add_graph(script);
    }
}

fn add_strings(script: &mut Script) {
    script.add("SET greeting 'Welcome to ferrokit. Everything here may be changed or deleted.'");
    script.add(r#"SET config:shop '{"currency":"EUR","open":true,"shipping":{"free_above":50}}'"#);
    script.add(r#"SET config:logo "\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR\x00\x00\x00\x10\x08\x06""#);
    script.add("SET stats:visits 48213");
    for number in 0..120 {
        let session = script.draw(1 << 32);
        let seconds = 3600 + script.draw(80_000);
        script.add(format!("SET session:{session:08x} customer:{number} EX {seconds}"));
    }
}

fn add_customers(script: &mut Script) {
    for (number, (city, ..)) in (0..CUSTOMERS).zip(CITIES.iter().cycle()) {
        let plan = ["basic", "trade", "workshop"][script.draw_skewed(3) as usize];
        let points = script.draw(5000);
        script.add(format!("HSET customer:{number} city {city} plan {plan} points {points}"));
        script.add(format!("PFADD stats:visitors customer:{number}"));
        if plan != "basic" {
            script.add(format!("SADD newsletter customer:{number}"));
        }
    }
}

fn add_collections(script: &mut Script) {
    for (city, longitude, latitude) in CITIES {
        script.add(format!("GEOADD shop:branches {longitude} {latitude} {city}"));
    }
    for number in 0..250 {
        script.add(format!("RPUSH jobs:invoices '{{\"order\":{number},\"attempt\":1}}'"));
    }
    for shelf in (0..400).step_by(7) {
        let product = script.draw(PRODUCTS);
        script.add(format!("ARSET shop:shelves {shelf} product:{product}"));
    }
}

fn add_orders(script: &mut Script) {
    script.add("XGROUP CREATE orders billing 0 MKSTREAM");
    script.add("XGROUP CREATE orders shipping 0");
    (0..ORDERS).for_each(|_| add_order(script));
    script.add("XREADGROUP GROUP billing worker-1 COUNT 12 STREAMS orders >");
    script.add("XREADGROUP GROUP shipping worker-2 COUNT 280 NOACK STREAMS orders >");
    script.add("CDC.CREATE feeds:customers PREFIX customer: MAXLEN 10000");
    script.add("PIPELINE.CREATE audit FROM feeds:customers TO STREAM feeds:audit MAXLEN 1000");
}

pub(super) fn add_order(script: &mut Script) {
    let customer = script.draw(CUSTOMERS);
    let product = script.draw_skewed(PRODUCTS);
    let quantity = 1 + script.draw_skewed(9);
    let fields = format!("customer {customer} product {product} quantity {quantity}");
    script.add(format!("XADD orders MAXLEN ~ 5000 * {fields}"));
    script.add(format!("ZINCRBY shop:bestsellers {quantity} product:{product}"));
}

fn add_products(script: &mut Script) {
    if cfg!(feature = "search") {
        script.add(
            "FT.CREATE products ON JSON PREFIX 1 product: SCHEMA $.name AS name TEXT \
             $.description AS description TEXT $.category AS category TAG \
             $.price AS price NUMERIC SORTABLE",
        );
        script
            .add("FT.CREATE customers PREFIX 1 customer: SCHEMA city TAG plan TAG points NUMERIC");
    }
    let kinds = TOOLS.iter().flat_map(|tool| MATERIALS.iter().map(move |it| (it, tool)));
    for (number, (material, (tool, category, purpose))) in kinds.enumerate() {
        let name = format!("{material} {tool}");
        let price = 5 + script.draw(120);
        let grams = 80 + script.draw(2400);
        if cfg!(feature = "json") {
            let document = serde_json::json!({
                "name": name,
                "description": format!("This {tool} {purpose}."),
                "category": category,
                "price": price,
                "in_stock": number % 7 != 3,
                "tags": [material.to_lowercase(), tool],
                "size": {"length_mm": 100 + script.draw(400), "weight_g": grams},
            });
            script.add(format!("JSON.SET product:{number} $ '{document}'"));
        }
        if cfg!(feature = "search") {
            script.add(format!("FT.SUGADD shop:suggestions '{name}' 1"));
        }
        if cfg!(feature = "vector-sets") {
            let categories = ["striking", "cutting", "fastening", "measuring"];
            let vector = categories.map(|it| u8::from(it == *category).to_string()).join(" ");
            let vector = format!("6 {vector} {} {}", price as f64 / 125.0, grams as f64 / 2500.0);
            let attributes = format!("SETATTR '{{\"price\":{price}}}'");
            script.add(format!("VADD shop:similar VALUES {vector} '{name}' {attributes}"));
        }
    }
}

/// It follows the day, with some noise.
pub(super) fn temperature(script: &mut Script, mean: f64, at_ms: u64) -> f64 {
    let phase = at_ms as f64 / 86_400_000.0 * std::f64::consts::TAU;
    let noise = script.draw(100) as f64 / 100.0;
    ((mean + 4.0 * phase.sin() + noise) * 10.0).round() / 10.0
}

fn add_series(script: &mut Script) {
    let now_ms = script.now_ms();
    for (place, mean) in SENSORS {
        let key = format!("temperature:{place}");
        script
            .add(format!("TS.CREATE {key} RETENTION 604800000 LABELS unit celsius place {place}"));
        for age_minutes in (1..=576).rev().map(|step| 5 * step) {
            let at_ms = now_ms - age_minutes * 60_000;
            let degrees = temperature(script, mean, at_ms);
            script.add(format!("TS.ADD {key} {at_ms} {degrees}"));
        }
    }
}

fn add_graph(script: &mut Script) {
    for number in 0..14 {
        let customer = number % 8;
        let (tool, category, _) = TOOLS[script.draw(TOOLS.len() as u64) as usize];
        let quantity = 1 + script.draw_skewed(9);
        script.add(format!(
            "GRAPH.QUERY shop:purchases \"MERGE (c:Customer {{name: 'Customer {customer}'}}) \
             MERGE (t:Tool {{name: '{tool}'}}) MERGE (k:Category {{name: '{category}'}}) \
             MERGE (t)-[:IS_FOR]->(k) CREATE (c)-[:BOUGHT {{quantity: {quantity}}}]->(t)\""
        ));
    }
}

fn add_sketches(script: &mut Script) {
    script.add("BF.RESERVE sketch:seen 0.001 10000");
    script.add("CF.RESERVE sketch:coupons 1000");
    script.add("CMS.INITBYDIM sketch:views 500 4");
    script.add("TOPK.RESERVE sketch:searches 5 50 4 0.9");
    script.add("TDIGEST.CREATE sketch:delivery-hours");
    for number in 0..500 {
        let (tool, ..) = TOOLS[script.draw_skewed(TOOLS.len() as u64) as usize];
        let hours = 12 + script.draw_skewed(200);
        script.add(format!("BF.ADD sketch:seen customer:{number}"));
        script.add(format!("CF.ADDNX sketch:coupons SPRING-{}", number % 50));
        script.add(format!("CMS.INCRBY sketch:views {tool} 1"));
        script.add(format!("TOPK.ADD sketch:searches {tool}"));
        script.add(format!("TDIGEST.ADD sketch:delivery-hours {hours}"));
    }
}
