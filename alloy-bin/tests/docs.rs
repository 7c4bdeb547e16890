//! The documentation beside the code: arguments on the pages are those that the code reads, each flag has a row, examples
//! are valid, commands are commands. `tidy/manual.rs` has the checks that need no agent.
//!
//! What no test can run says so in front of its block: `<!-- test: not run, REASON -->`. With `<!-- test: run -->` it is run in
//! an empty folder. Pages that `alloy-bin/tests/system/walkthrough.py` names are run there from their first command to the last.

#[path = "docs/arguments.rs"]
mod arguments;
#[path = "docs/examples.rs"]
mod examples;
#[path = "docs/flags.rs"]
mod flags;
#[path = "docs/last_release.rs"]
mod last_release;

use alloy_bin::components::registrations;
use alloy_config::{Asked, AskedBody, Body, Decode, What, asked};
use alloy_graph::logging::Logging;
use alloy_http::HttpClientOptions;
use alloy_server::HttpBlock;
use tidy::{Page, is_walked_through, pages, quoted, report};

use self::arguments::compare;

/// Records of decisions and of other people's code are of their time.
const OF_THEIR_TIME: &[&str] = &["docs/decisions/", "docs/CHANGELOG.md"];

#[test]
fn a_page_has_the_arguments_that_the_code_reads_with_their_types_and_defaults() {
    report(&check_arguments(&pages()));
}

/// Returns the differences between the tables of arguments and the code.
fn check_arguments(pages: &[Page]) -> Vec<String> {
    let mut findings = Vec::new();
    for registration in registrations() {
        let path = format!("docs/components/{}.md", registration.name());
        match pages.iter().find(|page| page.path == path) {
            Some(page) => findings.extend(compare(page, &registration.arguments(), pages)),
            None => findings.push(format!("there is no {path}")),
        }
    }
    let block = |name: &str, body| Asked {
        name: name.to_owned(),
        what: What::Block(body),
        is_refused: false,
    };
    let settings = vec![
        block("logging", asked::<Logging>()),
        block("http", asked::<HttpBlock>()),
    ];
    for (path, body) in [
        ("docs/http-client.md", asked::<HttpClientOptions>()),
        (
            "docs/configuration.md",
            AskedBody {
                asked: settings,
                complaints: Vec::new(),
            },
        ),
    ] {
        let page = pages
            .iter()
            .find(|page| page.path == path)
            .expect("it is there");
        findings.extend(compare(page, &body, pages));
    }
    findings
}

struct Example;

impl Decode for Example {
    fn decode(body: &mut Body<'_>) -> Self {
        body.required::<String>("url");
        body.optional("wait", std::time::Duration::from_secs(60));
        body.block::<Inner>("inner");
        Example
    }
}

struct Inner;

impl Decode for Inner {
    fn decode(body: &mut Body<'_>) -> Self {
        body.optional("names", Vec::<String>::new());
        Inner
    }
}

/// A comparison that cannot fail is none.
#[test]
fn a_page_that_is_not_like_the_code_is_found() {
    const HEAD: &str =
        "## Arguments\n\n| name | type | meaning | default |\n| --- | --- | --- | --- |\n";
    const GOOD: &str = "| `url` | string | | required |\n| `wait` | duration | | `\"1m\"` |\n";
    const INNER: &str = "\n### `inner`\n\n| name | type | meaning | default |\n| --- | --- | --- | --- |\n| `names` | list(string) | | `[]` |\n";
    let check = |rows: &str, inner: &str, wanted: &str| {
        let page = Page::new("page.md", &format!("{HEAD}{rows}{inner}"));
        let findings = compare(&page, &asked::<Example>(), &[]).join("\n");
        assert!(
            if wanted.is_empty() {
                findings.is_empty()
            } else {
                findings.contains(wanted)
            },
            "{findings}"
        );
    };
    check(GOOD, INNER, "");
    check("| `wait` | duration | | `\"1m\"` |\n", INNER, "reads `url`");
    check(
        &format!("{GOOD}| `more` | string | | |\n"),
        INNER,
        "does not read `more`",
    );
    check(&GOOD.replace("1m", "2m"), INNER, "the code \"1m\"");
    check(
        &GOOD.replace("duration", "string"),
        INNER,
        "the code \"duration\"",
    );
    check(&GOOD.replace("required", "`\"a\"`"), INNER, "is required");
    check(
        &GOOD.replace("`\"1m\"`", "required"),
        INNER,
        "is not required",
    );
    check(GOOD, "", "reads `inner`");
    check(
        GOOD,
        &INNER.replace("`inner`", "`other`"),
        "no block `other`",
    );
    check(
        GOOD,
        &INNER.replace("`names`", "`name`"),
        "reads `inner > names`",
    );
}

#[test]
fn every_configuration_on_a_page_is_valid() {
    report(&check_configurations(&pages()));
}

/// Returns the errors of the configurations.
fn check_configurations(pages: &[Page]) -> Vec<String> {
    let mut findings = Vec::new();
    let mut checked = 0;
    for page in pages {
        for code in page
            .code()
            .iter()
            .filter(|code| code.language == "alloy" && code.mark.is_empty())
        {
            checked += 1;
            if let Err(error) = examples::configuration(code) {
                findings.push(format!("{}:{}: {error}", page.path, code.line));
            }
        }
    }
    assert!(checked > 35, "{checked} configurations");
    findings
}

#[test]
fn every_command_on_a_page_is_one() {
    report(&check_commands(&pages()));
}

/// Returns the errors of the commands.
fn check_commands(pages: &[Page]) -> Vec<String> {
    let mut findings = Vec::new();
    let mut checked = 0;
    for page in pages {
        if is_walked_through(page) {
            continue;
        }
        for code in page
            .code()
            .iter()
            .filter(|code| is_shell(&code.language) && code.mark.is_empty())
        {
            for line in examples::commands(&code.text) {
                checked += 1;
                let fault = match examples::command(&line) {
                    Some(Ok(())) => continue,
                    Some(Err(error)) => error,
                    None => {
                        "no test runs this: give the block a mark, see tests/docs.rs".to_owned()
                    }
                };
                findings.push(format!("{}:{}: {line}\n{fault}", page.path, code.line));
            }
        }
        for (line, text) in page
            .prose()
            .filter(|_| !OF_THEIR_TIME.iter().any(|of| page.path.starts_with(of)))
        {
            for command in quoted(text)
                .iter()
                .filter(|text| text.starts_with("alloy "))
            {
                let command = &command.replace("\\|", "|");
                if command.contains("...") || command.contains(['[', '{']) {
                    continue;
                }
                checked += 1;
                // Prose names commands without what they need, as a group, or as what only Alloy has.
                let is_a_name = |error: &str| {
                    !error.starts_with("error:")
                        || [
                            "required arguments were not provided",
                            "invalid value 'SHELL'",
                            "is not here:",
                        ]
                        .iter()
                        .any(|part| error.contains(part))
                };
                if let Some(Err(error)) = examples::command(command)
                    && !is_a_name(&error)
                {
                    findings.push(format!("{}:{line}: {command}\n{error}", page.path));
                }
            }
        }
    }
    assert!(checked > 20, "{checked} commands");
    findings
}

fn is_shell(language: &str) -> bool {
    matches!(language, "sh" | "console")
}

#[test]
fn marked_commands_do_what_they_say() {
    report(&run_marked_commands(&pages()));
}

/// Runs the blocks that are marked for that, each alone in an empty folder. Returns their errors.
fn run_marked_commands(pages: &[Page]) -> Vec<String> {
    let binary = std::path::Path::new(env!("CARGO_BIN_EXE_alloy"))
        .parent()
        .expect("a folder");
    let path = format!(
        "{}:{}",
        binary.display(),
        std::env::var("PATH").expect("there is one")
    );
    let mut findings = Vec::new();
    for page in pages {
        for code in page.code().iter().filter(|code| code.mark == "run") {
            let folder = tempfile::tempdir().expect("a temporary folder");
            let mut shell = std::process::Command::new("bash");
            shell
                .args(["-euo", "pipefail", "-c", &code.text])
                .current_dir(folder.path())
                .env("PATH", &path);
            let output = shell.output().expect("it starts");
            if !output.status.success() {
                let said = String::from_utf8_lossy(&output.stderr);
                findings.push(format!(
                    "{}:{}: {}: {said}",
                    page.path, code.line, output.status
                ));
            }
        }
    }
    findings
}

#[test]
fn the_list_of_components_has_every_component() {
    let pages = pages();
    let table = pages
        .iter()
        .find(|page| page.path == "docs/components/README.md")
        .expect("it is there");
    let linked: Vec<String> = table
        .links()
        .into_iter()
        .map(|(_, target)| target)
        .collect();
    let missing = registrations()
        .into_iter()
        .map(|one| format!("{}.md", one.name()))
        .filter(|page| !linked.contains(page));
    assert_eq!(
        missing.collect::<Vec<_>>(),
        Vec::<String>::new(),
        "docs/components/README.md"
    );
}
