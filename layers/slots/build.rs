//! Generates the messages from the `.proto`, without `protoc`.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_source_info(true).open_file("ferrokit/slots/v1/slots.proto")?;
    tonic_prost_build::configure()
        .bytes(".")
        .btree_map(".")
        .type_attribute("Position", "#[derive(PartialOrd, Ord)]")
        // Programs rely on these traits, which prost leaves out if a message has a list of messages.
        .message_attribute(".ferrokit.slots.v1.Holdings", "#[derive(Eq, Hash)]")
        .message_attribute(".ferrokit.slots.v1.Shard", "#[derive(Eq, Hash)]")
        .message_attribute(".ferrokit.slots.v1.Transfer", "#[derive(Eq, Hash)]")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
