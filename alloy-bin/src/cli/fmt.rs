//! The command `alloy fmt`: formats configurations in the standard layout.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;

use alloy_config::decode_text;
use alloy_config::syntax::{Sources, format};

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy fmt config.alloy            print the file in the standard layout
  alloy fmt -w *.alloy              write the files that change
  alloy fmt -t *.alloy              list the files that would change, for hooks and pipelines
  curl -s http://... | alloy fmt    read standard input

Comments stay where they are, and formatting a formatted file changes nothing.
The result is UTF-8 without a byte-order mark.

Exit codes:
  0  done; with --test: everything is formatted
  1  a file has errors or can't be read or written; with --test: a file would change
  2  the command line is invalid";

#[derive(Debug, Args)]
pub(super) struct Flags {
    /// The files; - for standard input.
    #[arg(default_value = "-", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Write the result to the files instead of standard output.
    #[arg(short, long)]
    write: bool,
    /// Write nothing, and list the files that are not formatted.
    #[arg(short, long, conflicts_with = "write")]
    test: bool,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for file in &flags.files {
        match one(file, flags) {
            Ok(true) => {}
            Ok(false) => code = ExitCode::FAILURE,
            // Continue with the other files.
            Err(error) => {
                super::complain(&format!("{error:#}"));
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok(code)
}

/// Formats one file. Returns false if `--test` is set and the file is not formatted.
fn one(file: &Path, flags: &Flags) -> anyhow::Result<bool> {
    let stdin = file.as_os_str() == "-";
    let name = if stdin {
        "standard input".to_owned()
    } else {
        file.display().to_string()
    };
    ensure!(
        !(stdin && flags.write),
        "--write needs files; standard input cannot be written to"
    );
    let bytes = if stdin {
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).map(|_| bytes)
    } else {
        std::fs::read(file)
    };
    let bytes = bytes.with_context(|| format!("cannot read {name}"))?;
    let text = decode_text(&bytes)
        .with_context(|| format!("{name} is neither UTF-8 nor UTF-16 with a byte-order mark"))?;
    let mut sources = Sources::default();
    let id = sources.add(name.clone(), text.into_owned());
    let formatted = match format(&sources, id) {
        Ok(formatted) => formatted,
        Err(diagnostics) => bail!("{}", diagnostics.render(&sources)),
    };
    let is_formatted = formatted.as_bytes() == bytes;
    if flags.test {
        if !is_formatted {
            eprintln!("{name} is not formatted");
        }
        return Ok(is_formatted);
    }
    if !flags.write {
        std::io::stdout()
            .write_all(formatted.as_bytes())
            .context("cannot write to standard output")?;
    } else if !is_formatted {
        std::fs::write(file, formatted).with_context(|| format!("cannot write {name}"))?;
    }
    Ok(true)
}
