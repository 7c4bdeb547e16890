//! Writes the patterns of the crate `grok` into a file for `src/grok.rs`, one in each line. The agent needs only these
//! texts. As an ordinary dependency, the crate would switch on a further engine for all regular expressions.

use std::path::Path;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let lines: Vec<String> = grok::patterns().iter().map(|(name, text)| format!("{name} {text}")).collect();
    let folder = std::env::var_os("OUT_DIR").expect("cargo sets it");
    std::fs::write(Path::new(&folder).join("grok_patterns"), lines.join("\n"))
}
