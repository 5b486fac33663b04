//! Generates the messages and the service of the peers from the `.proto`, without `protoc`.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_source_info(true).open_file("ferrokit/cluster/v1/cluster.proto")?;
    tonic_prost_build::configure()
        .build_transport(false)
        .bytes(".")
        .btree_map(".")
        .type_attribute("LogPoint", "#[derive(PartialOrd, Ord)]")
        .type_attribute("ReplicaId", "#[derive(PartialOrd, Ord)]")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
