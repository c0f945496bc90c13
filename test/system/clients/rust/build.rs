//! Puts the clients where `tonic::include_proto!` looks for them: what tonic's generator made of the
//! repository's proto files, which is kept in `generated`. With the feature `generate` it makes them
//! anew, with a protoc that comes from a crate; to build it takes as long as everything else.

use std::{env, error::Error, fs, path::Path};

const GENERATED: &str = "generated";

#[cfg(feature = "generate")]
fn generate() -> Result<(), Box<dyn Error>> {
    const PROTO: &str = "../../../../proto";
    const FILES: [&str; 3] =
        ["log/v1/log.proto", "proglog/v1/log_service.proto", "proglog/v1/topic_service.proto"];
    println!("cargo::rerun-if-changed={PROTO}");
    let mut config = tonic_prost_build::Config::new();
    config.protoc_executable(protoc_bin_vendored::protoc_bin_path()?).disable_comments(["."]);
    tonic_prost_build::configure()
        .build_server(false)
        .out_dir(GENERATED)
        .disable_comments(["."])
        .compile_with_config(config, &FILES, &[PROTO])?;
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    #[cfg(feature = "generate")]
    generate()?;
    println!("cargo::rerun-if-changed={GENERATED}");
    let out = env::var("OUT_DIR")?;
    for name in ["log.v1.rs", "proglog.v1.rs"] {
        fs::copy(Path::new(GENERATED).join(name), Path::new(&out).join(name))?;
    }
    Ok(())
}
