# Its load gets an error.
dbconfig:
  init_commands: []
redis-topologies: [oss-standalone]
clientconfig:
  tool: memtier_benchmark
  arguments: --command "RENAME a b"
