# Its load succeeds only after the preload and the command.
dbconfig:
  preload_tool:
    tool: memtier_benchmark
    arguments: --command "SET first 1"
  init_commands: [RENAME first a]
redis-topologies: [oss-standalone]
clientconfig:
  tool: memtier_benchmark
  arguments: --command "RENAME a b"
