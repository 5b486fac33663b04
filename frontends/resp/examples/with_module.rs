//! `ferrokit-server` with one more module. It takes the same command line.

ferrokit_server::main!(ferrokit_example_module::module());
