//! Generates the messages between the nodes of a cluster from the `.proto`, without `protoc`.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(["ranges.proto"], ["proto"])?;
    let mut config = prost_build::Config::new();
    config
        .bytes(["."])
        .boxed(".ferrokit.ranges.Failure.range")
        .boxed(".ferrokit.ranges.Response.range");
    Ok(config.compile_fds(descriptors)?)
}
