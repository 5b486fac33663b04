// The playground. Each tutorial keeps to keys that begin with `{tutorial}:`.

export interface Step {
  text: string;
  lines: string[];
}

export interface Tutorial {
  title: string;
  steps: Step[];
}

const HOURLY_SAMPLES = [18, 21, 26, 24, 29, 22].map(
  (degrees, hour) => `{tutorial}:heat ${1_700_000_000_000 + hour * 3_600_000} ${degrees}`,
);

export const TUTORIALS: Tutorial[] = [
  {
    title: "First steps",
    steps: [
      {
        text: "A key holds a value. Store one, and read it back.",
        lines: ['SET {tutorial}:greeting "Hello, world"', "GET {tutorial}:greeting"],
      },
      {
        text: "A counter is a string that many clients can raise at once.",
        lines: ["INCRBY {tutorial}:visits 5"],
      },
      {
        text: "A key can delete itself after a while.",
        lines: ["EXPIRE {tutorial}:greeting 60", "TTL {tutorial}:greeting"],
      },
      { text: "Tidy up.", lines: ["DEL {tutorial}:greeting {tutorial}:visits"] },
    ],
  },
  {
    title: "Hashes and rankings",
    steps: [
      {
        text: "A hash is a record with named fields.",
        lines: ["HSET {tutorial}:anvil metal steel kilograms 35", "HGETALL {tutorial}:anvil"],
      },
      {
        text: "A sorted set keeps its members in the order of their scores.",
        lines: [
          "ZADD {tutorial}:sales 120 hammer 45 saw 80 clamp",
          "ZRANGE {tutorial}:sales 0 2 REV WITHSCORES",
        ],
      },
      {
        text: "A transaction changes both, or neither.",
        lines: [
          "MULTI",
          "HINCRBY {tutorial}:anvil sold 1",
          "ZINCRBY {tutorial}:sales 1 anvil",
          "EXEC",
        ],
      },
      { text: "Tidy up.", lines: ["DEL {tutorial}:anvil {tutorial}:sales"] },
    ],
  },
  {
    title: "Documents and search",
    steps: [
      {
        text: "Store two JSON documents.",
        lines: [
          `JSON.SET {tutorial}:tool:1 $ '{"name":"Steel hammer","price":24}'`,
          `JSON.SET {tutorial}:tool:2 $ '{"name":"Brass hammer","price":61}'`,
        ],
      },
      {
        text: "A path reads or changes one part.",
        lines: ["JSON.NUMINCRBY {tutorial}:tool:1 $.price 5", "JSON.GET {tutorial}:tool:1"],
      },
      {
        text: "An index follows all keys with a prefix.",
        lines: [
          "FT.CREATE tutorial ON JSON PREFIX 1 {tutorial}:tool: SCHEMA $.name AS name TEXT $.price AS price NUMERIC",
        ],
      },
      {
        text: "Search by words and by ranges.",
        lines: ['FT.SEARCH tutorial "hammers @price:[0 50]" RETURN 2 name price'],
      },
      {
        text: "Tidy up.",
        lines: ["FT.DROPINDEX tutorial", "DEL {tutorial}:tool:1 {tutorial}:tool:2"],
      },
    ],
  },
  {
    title: "Time series",
    steps: [
      {
        text: "A series holds numbers by time.",
        lines: ["TS.CREATE {tutorial}:heat", `TS.MADD ${HOURLY_SAMPLES.join(" ")}`],
      },
      { text: "Its samples come back as a chart.", lines: ["TS.RANGE {tutorial}:heat - +"] },
      {
        text: "The server can sum them up, here by two hours.",
        lines: ["TS.RANGE {tutorial}:heat - + AGGREGATION max 7200000"],
      },
      { text: "Tidy up.", lines: ["DEL {tutorial}:heat"] },
    ],
  },
  {
    title: "Graphs",
    steps: [
      {
        text: "A graph holds nodes, and edges between them.",
        lines: [
          `GRAPH.QUERY {tutorial}:people "CREATE (:Person {name: 'Ann'})-[:KNOWS]->(:Person {name: 'Bo'})-[:KNOWS]->(:Person {name: 'Cyrus'})"`,
        ],
      },
      {
        text: "A pattern finds the friends of Ann's friends.",
        lines: [
          `GRAPH.QUERY {tutorial}:people "MATCH ({name: 'Ann'})-[:KNOWS*2]->(p) RETURN p.name"`,
        ],
      },
      {
        text: "MERGE adds only what is missing. Afterwards, open the graph under Keys to see it drawn.",
        lines: [
          `GRAPH.QUERY {tutorial}:people "MATCH (p:Person) MERGE (c:City {name: 'Toledo'}) MERGE (p)-[:LIVES_IN]->(c)"`,
        ],
      },
      { text: "Tidy up.", lines: ["DEL {tutorial}:people"] },
    ],
  },
  {
    title: "A feed of changes",
    steps: [
      {
        text: "A feed records every write to the keys with a prefix.",
        lines: ["CDC.CREATE {tutorial}:feed PREFIX {tutorial}:order: MAXLEN 1000"],
      },
      {
        text: "Write as usual.",
        lines: ["HSET {tutorial}:order:1 state paid", "DEL {tutorial}:order:1"],
      },
      {
        text: "The feed is a stream, so any client can read it.",
        lines: ["XRANGE {tutorial}:feed - +"],
      },
      { text: "Tidy up.", lines: ["CDC.DROP {tutorial}:feed"] },
    ],
  },
];
