//! Generates the messages, the client and the server from the `.proto`, without `protoc`.

use std::error::Error;
use std::path::PathBuf;

use prost_build::{Config, Service, ServiceGenerator};

/// Gives the methods of `Cluster` defaults, so that a new call breaks no implementation of its trait.
/// In the other services, defaults would change the types of the streams.
struct Services;

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, code: &mut String) {
        tonic_prost_build::configure()
            .build_transport(false)
            .codec_path("crate::codec::Codec")
            .generate_default_stubs(service.name == "Cluster")
            .service_generator()
            .generate(service, code);
    }
}

#[expect(clippy::disallowed_methods, reason = "a build script writes real files")]
fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    let names = ["node", "pipeline", "cluster", "commits"];
    let files = names.map(|name| format!("ferrokit/v1/{name}.proto"));
    compiler.include_source_info(true).open_files(files)?;
    let directory = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    std::fs::write(directory.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    Config::new()
        .bytes(["."])
        .btree_map(["."])
        // Programs rely on these traits, which prost leaves out if a message has a list of messages.
        .message_attribute(".ferrokit.v1.RecoverResponse", "#[derive(Eq, Hash)]")
        .service_generator(Box::new(Services))
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
