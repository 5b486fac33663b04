# It is left out.
dbconfig:
  dataset: dump.rdb
redis-topologies: [oss-standalone]
clientconfig:
  tool: memtier_benchmark
  arguments: --command "RENAME a b"
