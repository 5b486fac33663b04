//! Generates the messages, the client and the server from the `.proto`, without `protoc`.

use std::error::Error;
use std::path::PathBuf;

#[expect(clippy::disallowed_methods, reason = "a build script writes real files")]
fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    let files = ["node", "pipeline", "cluster"].map(|name| format!("ferrokit/v1/{name}.proto"));
    compiler.include_source_info(true).open_files(files)?;
    let directory = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    std::fs::write(directory.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    tonic_prost_build::configure()
        .build_transport(false)
        .bytes(".")
        .btree_map(".")
        .codec_path("crate::codec::Codec")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
