//! Passes the patterns of the crate `grok` to `src/grok.rs`, separated by tabs. The agent needs only these texts. As an
//! ordinary dependency, the crate would switch on a further engine for all regular expressions.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let all: Vec<String> = grok::patterns()
        .iter()
        .map(|(name, text)| format!("{name} {text}"))
        .collect();
    println!("cargo::rustc-env=GROK_PATTERNS={}", all.join("\t"));
}
