//! Reads rules in the TOML format of Gitleaks. Conditions on paths and commits never hold, because a line has neither.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, anyhow, bail, ensure};
use regex::Regex;
use serde::Deserialize;

use super::rules::{Rule, Secret, built_in};
use alloy_go_compat::regex::go_regex;

/// The largest file. The one with all rules of Gitleaks has 100 kB.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// The longest chain of files that extend each other, as in Gitleaks.
const EXTENDS_MAX: usize = 2;

#[derive(Deserialize, Default)]
#[serde(default)]
struct Config {
    extend: Extend,
    rules: Vec<RuleTable>,
    allowlist: Option<AllowlistTable>,
    allowlists: Vec<AllowlistTable>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Extend {
    use_default: bool,
    path: Option<PathBuf>,
    disabled_rules: Vec<String>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct RuleTable {
    id: String,
    regex: Option<String>,
    secret_group: usize,
    entropy: Option<f64>,
    keywords: Vec<String>,
    path: Option<String>,
    allowlist: Option<AllowlistTable>,
    allowlists: Vec<AllowlistTable>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct AllowlistTable {
    condition: String,
    regex_target: Target,
    regexes: Vec<String>,
    #[serde(alias = "stopWords")]
    stopwords: Vec<String>,
    paths: Vec<String>,
    commits: Vec<String>,
    target_rules: Vec<String>,
}

/// The text that the expressions of an allowlist are tried on.
#[derive(Deserialize, Default, Clone, Copy, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Target {
    #[default]
    #[serde(alias = "")]
    Secret,
    Match,
    Line,
}

/// Exceptions from a rule.
pub(super) struct Allowlist {
    target: Target,
    regexes: Vec<Regex>,
    stopwords: Vec<String>,
    /// True if each kind of condition must hold, and not only one.
    needs_all: bool,
    has_file_conditions: bool,
}

/// Reads the rules of a file, with those that it extends.
pub(super) fn read(path: &Path) -> anyhow::Result<Vec<Rule>> {
    read_at(path, 0)
}

fn read_at(path: &Path, depth: usize) -> anyhow::Result<Vec<Rule>> {
    let read = || {
        ensure!(
            depth <= EXTENDS_MAX,
            "more than {EXTENDS_MAX} files extend each other"
        );
        let mut text = String::new();
        File::open(path)?
            .take(FILE_BYTES_MAX + 1)
            .read_to_string(&mut text)?;
        ensure!(
            text.len() as u64 <= FILE_BYTES_MAX,
            "the file has more than {FILE_BYTES_MAX} bytes"
        );
        // The library's own text has an excerpt, and allowlists may contain secrets.
        let config: Config = toml::from_str(&text).map_err(|error| {
            let before = error
                .span()
                .and_then(|span| text.get(..span.start))
                .unwrap_or_default();
            anyhow!(
                "line {}: {}",
                before.matches('\n').count() + 1,
                error.message()
            )
        })?;
        config.into_rules(depth)
    };
    read().with_context(|| path.display().to_string())
}

impl Config {
    fn into_rules(self, depth: usize) -> anyhow::Result<Vec<Rule>> {
        let mut extended = match (self.extend.use_default, &self.extend.path) {
            (true, Some(_)) => bail!("[extend] can have useDefault or path, not both"),
            (true, None) => built_in(),
            (false, Some(path)) => read_at(path, depth + 1)?,
            (false, None) => Vec::new(),
        };
        extended.retain(|rule| {
            !self
                .extend
                .disabled_rules
                .iter()
                .any(|name| **name == *rule.name)
        });
        let mut rules = Vec::new();
        for table in self.rules.iter().filter(|table| table.path.is_none()) {
            let bases: Vec<Rule> = extended
                .extract_if(.., |rule| *rule.name == table.id)
                .collect();
            let made = table
                .rules(bases)
                .with_context(|| format!("the rule {:?}", table.id))?;
            // A rule that only changes another one has no priority over more exact rules.
            if table.regex.is_some() {
                rules.extend(made)
            } else {
                extended.extend(made)
            }
        }
        rules.append(&mut extended);
        for table in self.allowlist.iter().chain(&self.allowlists) {
            let allowlist = table.compile().context("an allowlist")?;
            let is_target = |name: &str| {
                table.target_rules.is_empty()
                    || table.target_rules.iter().any(|target| target == name)
            };
            for rule in rules.iter_mut().filter(|rule| is_target(&rule.name)) {
                rule.allowlists.push(allowlist.clone());
            }
        }
        ensure!(
            !rules.is_empty() || depth > 0,
            "there are no rules: add some, or useDefault = true below [extend]"
        );
        Ok(rules)
    }
}

impl RuleTable {
    /// Returns the rule, or the extended rules with the same name after the changes of this table.
    fn rules(&self, mut bases: Vec<Rule>) -> anyhow::Result<Vec<Rule>> {
        ensure!(!self.id.is_empty(), "id is missing");
        if let Some(text) = &self.regex {
            let regex = go_regex(text).map_err(anyhow::Error::msg)?;
            let allowlists = bases.pop().map(|base| base.allowlists).unwrap_or_default();
            let name = self.id.as_str().into();
            bases = vec![Rule {
                name,
                keywords: Vec::new(),
                regex,
                secret: Secret::First,
                entropy: None,
                allowlists,
            }];
        }
        ensure!(
            !bases.is_empty(),
            "regex is missing, and no extended rule has this id"
        );
        for rule in &mut bases {
            ensure!(
                self.secret_group < rule.regex.captures_len(),
                "regex has no group {} (secretGroup)",
                self.secret_group
            );
            if self.secret_group > 0 {
                rule.secret = Secret::Group(self.secret_group);
            }
            rule.entropy = self.entropy.or(rule.entropy);
            rule.keywords.extend(
                self.keywords
                    .iter()
                    .map(|keyword| keyword.to_ascii_lowercase()),
            );
            for table in self.allowlist.iter().chain(&self.allowlists) {
                rule.allowlists.push(table.compile()?);
            }
        }
        Ok(bases)
    }
}

impl AllowlistTable {
    fn compile(&self) -> anyhow::Result<Arc<Allowlist>> {
        let needs_all = match self.condition.to_ascii_uppercase().as_str() {
            "" | "OR" | "||" => false,
            "AND" | "&&" => true,
            other => bail!("condition is \"OR\" or \"AND\", not {other:?}"),
        };
        let regexes: Result<_, _> = self.regexes.iter().map(|text| go_regex(text)).collect();
        Ok(Arc::new(Allowlist {
            target: self.regex_target,
            regexes: regexes.map_err(anyhow::Error::msg)?,
            stopwords: self
                .stopwords
                .iter()
                .map(|word| word.to_lowercase())
                .collect(),
            needs_all,
            has_file_conditions: !self.paths.is_empty() || !self.commits.is_empty(),
        }))
    }
}

impl Allowlist {
    /// Returns true if the expressions are for lines, and one matches this line.
    pub(super) fn matches_line(&self, line: &str) -> bool {
        self.target == Target::Line && self.matches(line)
    }

    /// Returns true if the secret stays. `matched` is all that the rule's expression has matched.
    pub(super) fn allows(&self, secret: &str, matched: &str, matches_line: bool) -> bool {
        let by_regex = (!self.regexes.is_empty()).then(|| match self.target {
            Target::Secret => self.matches(secret),
            Target::Match => self.matches(matched),
            Target::Line => matches_line,
        });
        let by_word = (!self.stopwords.is_empty()).then(|| {
            let secret = secret.to_lowercase();
            self.stopwords.iter().any(|word| secret.contains(word))
        });
        let results = [by_regex, by_word, self.has_file_conditions.then_some(false)];
        results.contains(&Some(true)) && !(self.needs_all && results.contains(&Some(false)))
    }

    fn matches(&self, text: &str) -> bool {
        self.regexes.iter().any(|regex| regex.is_match(text))
    }
}

#[cfg(test)]
mod tests {
    use super::super::rules::Rules;
    use super::*;

    const OWN: &str = r#"
        title = "ours"
        [[rules]]
        id = "ticket"
        regex = """(ticket) ([A-Z0-9]{6})"""
        secretGroup = 2
        entropy = 1
        keywords = ["TICKET"]
        [[rules.allowlists]]
        stopwords = ["demo"]
        [[rules]]
        id = "files"
        path = '\.pem$'
    "#;

    fn found(config: &str, line: &str) -> Result<Vec<String>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &file,
            config.replace("ITSELF", file.path().to_str().unwrap()),
        )
        .unwrap();
        let rules = Rules::new(read(file.path()).map_err(|error| format!("{error:#}"))?).unwrap();
        Ok(rules
            .find(line)
            .into_iter()
            .map(|finding| format!("{} {}", finding.rule, &line[finding.at]))
            .collect())
    }

    #[test]
    fn own_rules_replace_or_extend_the_built_in_ones() {
        let line = "ticket AB12CD, ticket AAAAAA, ticket DEMO12, AKIAABCDEFGH23456789";
        let check = |more: &str, expected: &[&str]| {
            assert_eq!(
                found(&format!("{OWN}\n{more}"), line).unwrap(),
                expected,
                "{more}"
            )
        };
        let (own, aws) = ("ticket AB12CD", "aws-access-token AKIAABCDEFGH23456789");
        check("", &[own]);
        check("[extend]\nuseDefault = true", &[own, aws]);
        check(
            "[extend]\nuseDefault = true\ndisabledRules = ['aws-access-token']",
            &[own],
        );
        check(
            "[extend]\nuseDefault = true\n[[rules]]\nid = 'aws-access-token'\n[rules.allowlist]\nregexes = ['89$']",
            &[own],
        );
        check("[allowlist]\nregexTarget = 'line'\nregexes = ['DEMO']", &[]);
        check(
            "[[allowlists]]\nregexTarget = 'match'\nregexes = ['^ticket']",
            &[],
        );
        check(
            "[[allowlists]]\nregexes = ['AB']\ntargetRules = ['other']",
            &[own],
        );
        check(
            "[[allowlists]]\ncondition = 'AND'\nregexes = ['AB']\npaths = ['a']",
            &[own],
        );
    }

    #[test]
    fn a_wrong_file_is_refused_with_the_place() {
        for (config, expected) in [
            ("", "there are no rules"),
            ("a = 1\nb = [", "line 2: "),
            (
                "[[rules]]\nid = 'a'\nregex = '('",
                "the rule \"a\": \"(\" is not a regular expression",
            ),
            (
                "[[rules]]\nid = 'a'\nregex = 'b'\nsecretGroup = 1",
                "regex has no group 1",
            ),
            ("[[rules]]\nid = 'a'", "regex is missing"),
            (
                "[extend]\npath = 'ITSELF'",
                "more than 2 files extend each other",
            ),
            (&format!("a = {}", "[".repeat(100_000)), "line 1: "),
        ] {
            let error = found(config, "").unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
