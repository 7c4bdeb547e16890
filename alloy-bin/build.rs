//! Asks the linker for a smaller program in builds that are optimized for size.
//!
//! Not every linker and C library supports the options, so a small program is first linked and run with each of them.

use std::env;
use std::path::Path;
use std::process::Command;

/// The first option merges identical functions. The second packs the table of relocations.
const OPTIONS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let variable = |name| env::var(name).unwrap_or_default();
    let is_for_size = matches!(variable("OPT_LEVEL").as_str(), "s" | "z");
    let is_native = variable("HOST") == variable("TARGET");
    if !is_for_size || !is_native || variable("CARGO_CFG_TARGET_OS") != "linux" {
        return;
    }
    let folder = variable("OUT_DIR");
    for option in OPTIONS {
        if works(option, Path::new(&folder)) == Some(true) {
            println!("cargo::rustc-link-arg-bins={option}");
        }
    }
}

/// Links an empty program with the option and the flags of this build, and runs it.
fn works(option: &str, folder: &Path) -> Option<bool> {
    let (source, program) = (folder.join("probe.rs"), folder.join("probe"));
    std::fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    rustc.arg(format!("-Clink-arg={option}"));
    rustc.arg(&source).arg("-o").arg(&program);
    if !rustc.output().ok()?.status.success() {
        return Some(false);
    }
    Some(Command::new(&program).output().ok()?.status.success())
}
