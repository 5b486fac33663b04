//! `ferrokit-server`: reads the parameters and runs a server until it is asked to stop.

ferrokit_server::main!();
