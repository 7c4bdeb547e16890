//! The rules that find secrets: the documented formats of tokens, with the names that Gitleaks uses for them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use aho_corasick::{AhoCorasick, AhoCorasickKind, BuildError};
use regex::{Captures, Regex, RegexBuilder};

use super::gitleaks::Allowlist;
use super::values::{entropy, is_secret_value, is_word_start};

/// The rules: the name, texts of which one is in every secret of the kind, and the expression. If the
/// expression has a group, only the group is the secret. `\b` at its start stands for [`is_word_start`].
const RULES: &[(&str, &[&str], &str)] = &[
    (
        "private-key",
        &["PRIVATE KEY"],
        r"-----BEGIN [A-Z0-9 ]{0,40}PRIVATE KEY(?: BLOCK)?-----[\s\S]{32,}?(?:-----END|\z)",
    ),
    (
        "aws-access-token",
        &["AKIA", "ASIA", "ABIA", "ACCA"],
        r"\b((?:AKIA|ASIA|ABIA|ACCA)[A-Z0-9]{16})\b",
    ),
    (
        "azure-ad-client-secret",
        &["Q~"],
        r"(?:^|[^A-Za-z0-9_~.-])([A-Za-z0-9_~.]{3}[0-9]Q~[A-Za-z0-9_~.-]{31,34})",
    ),
    ("gcp-api-key", &["AIza"], r"\b(AIza[A-Za-z0-9_-]{35})"),
    ("github-pat", &["ghp_"], r"\bghp_[A-Za-z0-9]{36,}"),
    ("github-oauth", &["gho_"], r"\bgho_[A-Za-z0-9]{36,}"),
    (
        "github-app-token",
        &["ghu_", "ghs_"],
        r"\bgh[us]_[A-Za-z0-9]{36,}",
    ),
    ("github-refresh-token", &["ghr_"], r"\bghr_[A-Za-z0-9]{36,}"),
    (
        "github-fine-grained-pat",
        &["github_pat_"],
        r"\bgithub_pat_[A-Za-z0-9_]{60,}",
    ),
    ("gitlab-pat", &["glpat-"], r"\bglpat-[A-Za-z0-9_.-]{20,}"),
    (
        "gitlab-deploy-token",
        &["gldt-"],
        r"\bgldt-[A-Za-z0-9_-]{20,}",
    ),
    (
        "gitlab-runner-authentication-token",
        &["glrt-"],
        r"\bglrt-[A-Za-z0-9_.-]{20,}",
    ),
    (
        "gitlab-cicd-job-token",
        &["glcbt-"],
        r"\bglcbt-[A-Za-z0-9_-]{20,}",
    ),
    (
        "grafana-service-account-token",
        &["glsa_"],
        r"\bglsa_[A-Za-z0-9]{32}_[A-Fa-f0-9]{8}",
    ),
    (
        "grafana-cloud-api-token",
        &["glc_"],
        r"\bglc_[A-Za-z0-9+/]{32,400}={0,3}",
    ),
    (
        "grafana-api-key",
        &["eyJrIjoi"],
        r"\beyJrIjoi[A-Za-z0-9+/]{60,400}={0,3}",
    ),
    (
        "slack-bot-token",
        &["xoxb-"],
        r"\bxoxb-[0-9]{8,14}-[A-Za-z0-9-]{10,}",
    ),
    (
        "slack-user-token",
        &["xoxp-", "xoxe-"],
        r"\bxox[pe](?:-[0-9]{8,14}){2,3}-[A-Za-z0-9-]{20,}",
    ),
    (
        "slack-app-token",
        &["xapp-"],
        r"\bxapp-[0-9]-[A-Z0-9]+-[0-9]+-[A-Za-z0-9]{20,}",
    ),
    (
        "slack-webhook-url",
        &["hooks.slack.com"],
        r"hooks\.slack\.com/(?:services|workflows|triggers)/([A-Za-z0-9+/]{30,70})",
    ),
    (
        "stripe-access-token",
        &["sk_live_", "sk_test_", "rk_live_", "rk_test_"],
        r"\b[sr]k_(?:live|test)_[A-Za-z0-9]{10,250}",
    ),
    ("npm-access-token", &["npm_"], r"\bnpm_[A-Za-z0-9]{36}\b"),
    (
        "pypi-upload-token",
        &["pypi-AgE"],
        r"\bpypi-AgE[A-Za-z0-9_-]{50,1000}",
    ),
    (
        "rubygems-api-token",
        &["rubygems_"],
        r"\brubygems_[a-f0-9]{48}\b",
    ),
    (
        "dockerhub-pat",
        &["dckr_pat_"],
        r"\bdckr_pat_[A-Za-z0-9_-]{20,}",
    ),
    (
        "openai-api-key",
        &["T3BlbkFJ"],
        r"\bsk-[A-Za-z0-9_-]{16,}T3BlbkFJ[A-Za-z0-9_-]{16,}",
    ),
    (
        "anthropic-api-key",
        &["sk-ant-"],
        r"\bsk-ant-[a-z]+[0-9]{2}-[A-Za-z0-9_-]{80,}",
    ),
    ("huggingface-access-token", &["hf_"], r"\bhf_[A-Za-z]{34}\b"),
    (
        "databricks-api-token",
        &["dapi"],
        r"\bdapi[a-f0-9]{32}(?:-[0-9])?\b",
    ),
    ("digitalocean-pat", &["dop_v1_"], r"\bdop_v1_[a-f0-9]{64}\b"),
    (
        "digitalocean-access-token",
        &["doo_v1_"],
        r"\bdoo_v1_[a-f0-9]{64}\b",
    ),
    (
        "digitalocean-refresh-token",
        &["dor_v1_"],
        r"\bdor_v1_[a-f0-9]{64}\b",
    ),
    (
        "doppler-api-token",
        &["dp.pt."],
        r"\bdp\.pt\.[A-Za-z0-9]{40,}",
    ),
    (
        "hashicorp-tf-api-token",
        &[".atlasv1."],
        r"\b[A-Za-z0-9]{14}\.atlasv1\.[A-Za-z0-9_=-]{60,70}",
    ),
    (
        "vault-service-token",
        &["hvs."],
        r"\bhvs\.[A-Za-z0-9_-]{24,}",
    ),
    (
        "vault-batch-token",
        &["hvb."],
        r"\bhvb\.[A-Za-z0-9_-]{100,}",
    ),
    (
        "linear-api-key",
        &["lin_api_"],
        r"\blin_api_[A-Za-z0-9]{40}\b",
    ),
    (
        "new-relic-user-api-key",
        &["NRAK-"],
        r"\bNRAK-[A-Z0-9]{27}\b",
    ),
    (
        "postman-api-token",
        &["PMAK-"],
        r"\bPMAK-[a-f0-9]{24}-[a-f0-9]{34}\b",
    ),
    ("pulumi-api-token", &["pul-"], r"\bpul-[a-f0-9]{40}\b"),
    (
        "sendgrid-api-token",
        &["SG."],
        r"\bSG\.[A-Za-z0-9_-]{22}\.[A-Za-z0-9_-]{43}",
    ),
    (
        "sendinblue-api-token",
        &["xkeysib-"],
        r"\bxkeysib-[a-f0-9]{64}-[A-Za-z0-9]{16}\b",
    ),
    (
        "shopify-access-token",
        &["shpat_"],
        r"\bshpat_[A-Fa-f0-9]{32}\b",
    ),
    (
        "shopify-shared-secret",
        &["shpss_"],
        r"\bshpss_[A-Fa-f0-9]{32}\b",
    ),
    (
        "telegram-bot-api-token",
        &[":AA"],
        r"\b([0-9]{8,10}:AA[A-Za-z0-9_-]{33})(?:$|[^A-Za-z0-9_-])",
    ),
    ("twilio-api-key", &["SK"], r"\bSK[a-f0-9]{32}\b"),
    (
        "age-secret-key",
        &["AGE-SECRET-KEY-1"],
        r"\bAGE-SECRET-KEY-1[A-Z0-9]{58}\b",
    ),
    (
        "jwt",
        &["eyJ"],
        r"\beyJ[A-Za-z0-9_-]{14,}\.eyJ[A-Za-z0-9_-]{14,}\.[A-Za-z0-9_-]{10,}={0,2}",
    ),
    (
        "curl-auth-user",
        &["curl"],
        r#"\bcurl\s(?:[^\n]{0,400}?\s)?(?:-u|--user)[= ]\s?\\?["']?[^\s:"']*:([^\s"'\\$*<{][^\s"'\\]{2,})"#,
    ),
    (
        "authorization-header",
        &["bearer", "basic", "token"],
        r#"(?i)authorization\\?["']?\s?[:=]\s?\[?\\?["']?(?:bearer|basic|token) ([A-Za-z0-9_.~+/-]{8,}={0,3})"#,
    ),
    (
        "url-password",
        &["://"],
        r#"://[^\s:/@"']*:([^\s/@"'$*<{(][^\s/"']*)@[A-Za-z0-9\[]"#,
    ),
    (
        GENERIC,
        &[
            "key",
            "secret",
            "token",
            "passw",
            "passphrase",
            "pwd",
            "cred",
            "auth",
        ],
        concat!(
            r#"(?i-u:((?:api[_.-]?|access[_.-]?|private[_.-]?|public[_.-]?)?"#,
            r#"(?:key|secret|token|passw|passphrase|pwd|cred|auth)[\w.-]{0,30}))"#,
            r#"(?:\\?["']|%22)?[ \t]{0,40}(?::=|=>|=|:|%3[AD])[ \t]{0,40}(?:\\?["'`]|%22)?"#,
            r#"([[:graph:]&&[^"'`,;&\\<>(){}\[\]]]{8,})"#,
        ),
    ),
    (
        GENERIC,
        &["--"],
        r#"(--(?:[a-z]+-)*(?:password|secret|token|api-key)) \\?["']?([[:graph:]&&[^"'`\\<>(){}\[\]]]{8,})"#,
    ),
];

/// The rule for values whose name says that they are secret. Its groups are the name and the value.
pub(super) const GENERIC: &str = "generic-api-key";

/// The size of all keywords up to which they get the fastest automaton. It takes up to 1 KiB for each of their bytes.
const DFA_KEYWORD_BYTES_MAX: usize = 8 << 10;

/// A rule with its compiled expression.
#[derive(Clone)]
pub(super) struct Rule {
    pub(super) name: Arc<str>,
    /// Texts in lower case, of which the line must have one. Without any, each line is searched.
    pub(super) keywords: Vec<String>,
    pub(super) regex: Regex,
    pub(super) secret: Secret,
    /// The entropy that a secret must exceed, in bits per character.
    pub(super) entropy: Option<f64>,
    pub(super) allowlists: Vec<Arc<Allowlist>>,
}

/// The part of a match that is the secret.
#[derive(Clone, Copy)]
pub(super) enum Secret {
    /// The first group that is not empty, or the whole match.
    First,
    /// The secret is that of `First`, but counts only if a word begins there.
    Word,
    Group(usize),
    /// The second group, if it looks like a secret with the name in the first one.
    Named,
}

/// The rules of a filter. Earlier ones have priority.
pub(super) struct Rules {
    all: Vec<Rule>,
    /// Finds the keywords of all rules. Most lines need no more than this search.
    keywords: AhoCorasick,
    /// The index of the rule for each keyword.
    owners: Vec<usize>,
    /// The indices of the rules without keywords.
    unconditional: Vec<usize>,
}

/// A secret in a line.
#[derive(Debug, PartialEq)]
pub(super) struct Finding<'r> {
    pub(super) rule: &'r Arc<str>,
    pub(super) at: Range<usize>,
}

/// Returns the rules that are built in.
pub(super) fn built_in() -> Vec<Rule> {
    static COMPILED: LazyLock<Vec<Rule>> = LazyLock::new(|| RULES.iter().map(compile).collect());
    COMPILED.clone()
}

fn compile((name, keywords, text): &(&str, &[&str], &str)) -> Rule {
    let (secret, text) = match text.strip_prefix(r"\b") {
        Some(rest) => (Secret::Word, rest),
        None if *name == GENERIC => (Secret::Named, *text),
        None => (Secret::First, *text),
    };
    // The formats consist of ASCII characters, and without Unicode the expressions are faster.
    let regex = RegexBuilder::new(&text.replace(r"\b", r"(?-u:\b)"))
        .size_limit(64 << 20)
        .build();
    Rule {
        name: (*name).into(),
        keywords: keywords
            .iter()
            .map(|keyword| keyword.to_ascii_lowercase())
            .collect(),
        regex: regex.expect("a test compiles all rules"),
        secret,
        entropy: None,
        allowlists: Vec::new(),
    }
}

/// Returns true if there are built-in rules whose names begin with this text.
pub(super) fn is_type(name: &str) -> bool {
    RULES.iter().any(|(rule, ..)| rule.starts_with(name))
}

impl Rules {
    pub(super) fn new(all: Vec<Rule>) -> Result<Self, BuildError> {
        let (mut words, mut owners, mut unconditional) = (Vec::new(), Vec::new(), Vec::new());
        for (index, rule) in all.iter().enumerate() {
            words.extend(&rule.keywords);
            owners.resize(words.len(), index);
            unconditional.extend(rule.keywords.is_empty().then_some(index));
        }
        let bytes: usize = words.iter().map(|word| word.len()).sum();
        let keywords = AhoCorasick::builder()
            .ascii_case_insensitive(true)
            .kind((bytes <= DFA_KEYWORD_BYTES_MAX).then_some(AhoCorasickKind::DFA))
            .build(words)?;
        Ok(Rules {
            all,
            keywords,
            owners,
            unconditional,
        })
    }

    /// Returns the secrets in a line, in their order. They do not overlap.
    pub(super) fn find(&self, line: &str) -> Vec<Finding<'_>> {
        let mut candidates = self.unconditional.clone();
        for keyword in self.keywords.find_overlapping_iter(line) {
            let owner = self.owners[keyword.pattern().as_usize()];
            if let Err(place) = candidates.binary_search(&owner) {
                candidates.insert(place, owner);
            }
        }
        let mut found: BTreeMap<usize, Finding<'_>> = BTreeMap::new();
        for rule in candidates.into_iter().map(|index| &self.all[index]) {
            // Whether an exception matches the line is the same for all of its secrets.
            let mut lines = None;
            for captures in rule.regex.captures_iter(line) {
                let Some(at) = rule.secret_of(line, &captures) else {
                    continue;
                };
                let lines: &Vec<bool> = lines.get_or_insert_with(|| {
                    rule.allowlists
                        .iter()
                        .map(|list| list.matches_line(line))
                        .collect()
                });
                let allows = |(list, matches_line): (&Arc<Allowlist>, &bool)| {
                    list.allows(&line[at.clone()], &captures[0], *matches_line)
                };
                let overlaps = found
                    .range(..at.end)
                    .next_back()
                    .is_some_and(|(_, other)| other.at.end > at.start);
                if !overlaps && !rule.allowlists.iter().zip(lines).any(allows) {
                    found.insert(
                        at.start,
                        Finding {
                            rule: &rule.name,
                            at,
                        },
                    );
                }
            }
        }
        found.into_values().collect()
    }
}

impl Rule {
    /// Returns the place of the secret in a match, if it has one.
    fn secret_of(&self, line: &str, captures: &Captures<'_>) -> Option<Range<usize>> {
        let whole = captures.get(0)?;
        let first = || {
            captures
                .iter()
                .skip(1)
                .flatten()
                .find(|group| !group.is_empty())
                .unwrap_or(whole)
        };
        let secret = match self.secret {
            Secret::First => first(),
            Secret::Word => is_word_start(&line[..whole.start()]).then(first)?,
            Secret::Group(number) => captures.get(number)?,
            Secret::Named => captures
                .get(2)
                .filter(|value| is_secret_value(&captures[1], value.as_str()))?,
        };
        let is_random = self
            .entropy
            .is_none_or(|least| entropy(secret.as_str()) > least);
        (is_random && !secret.is_empty()).then(|| secret.range())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(line: &str) -> Vec<(&'static str, &str)> {
        static ALL: LazyLock<Rules> = LazyLock::new(|| Rules::new(built_in()).unwrap());
        ALL.find(line)
            .into_iter()
            .map(|finding| (&**finding.rule, &line[finding.at]))
            .collect()
    }

    /// Returns a text that has the form of a token without being one.
    fn random(length: usize, alphabet: &str) -> String {
        let letters: Vec<char> = alphabet.chars().collect();
        (0..length)
            .map(|at| letters[(at * 7 + at * at / 3) % letters.len()])
            .collect()
    }

    #[test]
    fn tokens_are_found_by_their_documented_forms() {
        const ALL: &str = "a8Kd3Xz0Qw5Lm2Rt9Yp1Bn6Vc4";
        const HEX: &str = "0a1b2c3d4e5f6789";
        let all = |length| random(length, ALL);
        let check = |rule: &str, secret: String| {
            let around = [
                "@",
                "sent \"@\" to x",
                "a=@&b=c",
                r#"{"a":"b\n@"}"#,
                "a%3D@%26",
                "\x1b[32m@\x1b[0m",
                r"\u003d@",
            ];
            for line in around.map(|around| around.replace('@', &secret)) {
                assert_eq!(found(&line), [(rule, secret.as_str())], "{line}");
            }
        };
        check(
            "aws-access-token",
            format!("AKIA{}", random(16, "ABCDEFGH234567")),
        );
        check("github-pat", format!("ghp_{}", all(36)));
        check(
            "github-fine-grained-pat",
            format!("github_pat_{}_{}", all(22), all(59)),
        );
        check("gitlab-pat", format!("glpat-{}", all(20)));
        check(
            "grafana-service-account-token",
            format!("glsa_{}_{}", all(32), random(8, HEX)),
        );
        check(
            "slack-bot-token",
            format!("xoxb-123456789012-1234567890123-{}", all(24)),
        );
        check("stripe-access-token", format!("sk_live_{}", all(24)));
        check("npm-access-token", format!("npm_{}", all(36)));
        check("digitalocean-pat", format!("dop_v1_{}", random(64, HEX)));
        check("vault-service-token", format!("hvs.{}", all(90)));
        check("sendgrid-api-token", format!("SG.{}.{}", all(22), all(43)));
        check("telegram-bot-api-token", format!("123456789:AA{}", all(33)));
        check("jwt", format!("eyJ{}.eyJ{}.{}", all(20), all(40), all(43)));
        check("gcp-api-key", format!("AIza{}", all(35)));
    }

    #[test]
    fn values_whose_names_say_that_they_are_secret_are_found_if_they_look_random() {
        let check =
            |line: &str, expected: &[(&str, &str)]| assert_eq!(found(line), expected, "{line}");
        check("login password=x9$", &[]);
        check(
            "api_key: \"q8Zr2LmX0vTb5NcE\"",
            &[("generic-api-key", "q8Zr2LmX0vTb5NcE")],
        );
        check(
            "clientSecret=q8Zr2LmX0vTb5NcE done",
            &[("generic-api-key", "q8Zr2LmX0vTb5NcE")],
        );
        check(
            "{\"token\":\"q8Zr2LmX0vTb5NcE\",\"n\":1}",
            &[("generic-api-key", "q8Zr2LmX0vTb5NcE")],
        );
        check("token=authentication", &[]);
        check("key=1111111111111111", &[]);
        check("the monkey=2024 and the keyboard", &[]);
        check("GET /index.html 200 1234", &[]);
    }

    #[test]
    fn secrets_are_found_in_their_everyday_surroundings() {
        let around = [
            "SECRET_KEY_BASE=#",
            "DB_PASSWORD_PROD=#",
            "\"secretValue\": \"#\"",
            "password     = #",
            r##"{\"apiKey\":\"#\"}"##,
            "curl -s -u me:# https://a",
            "Authorization: Bearer #",
            "postgres://me:#@db/a",
            "run --db-password # -v",
            "next=%3Ftoken%3D#",
            "AWS_SECRET_ACCESS_KEY=#",
            "MYSQL_PWD=#",
            "x-auth-token: #",
        ];
        for secret in [
            "q8Zr2LmX0vTb5NcE",
            "0a1b2c3d4e5f67890f1e2d3c4b5a6978",
            "qZrLmXvTbNcEwYdKpHsJ",
        ] {
            for line in around.map(|around| around.replace('#', secret)) {
                assert_eq!(
                    found(&line)
                        .iter()
                        .map(|(_, text)| *text)
                        .collect::<Vec<_>>(),
                    [secret],
                    "{line}"
                );
            }
        }
        assert_eq!(found("password=S0mmer!2024 ok"), [(GENERIC, "S0mmer!2024")]);
        assert_eq!(
            found("secret_key=q8Zr2/LmX0vTb/5NcEwY7dKp"),
            [(GENERIC, "q8Zr2/LmX0vTb/5NcEwY7dKp")]
        );
    }

    #[test]
    fn paths_names_and_placeholders_stay() {
        for line in [
            "TTY=pts/0 ; PWD=/home/ubuntu/projects/web2 ; USER=root",
            r#"{"key":"kube-system/coredns-5d78c9869d"}"#,
            "s3 key=uploads/2026/12/report-final.pdf key=photos/aB3dEf9GhK.jpg key=coredns-5d78c9869d-x2v9k",
            "password_file=/run/secrets/db-password2 token_url=https://login.example/oauth2/v1",
            "secret=kube-system/default-token-x7k2p secretName=grafana-admin-x7k2p9",
            "author=JohnSmith1984xyz key_id=q8Zr2LmX0vTb5NcE public_key=q8Zr2LmX0vTb5NcE",
            "password=******** password=${DB_PASSWORD1} token_expires=2026-12-26T05:46:01Z",
            "xAKIAABCDEFGH23456789 https://host:8080/a@b",
        ] {
            assert_eq!(found(line), [], "{line}");
        }
    }

    #[test]
    fn a_private_key_is_found_over_lines_and_without_its_end() {
        let key = format!(
            "-----BEGIN RSA PRIVATE KEY-----\n{}\n-----END",
            random(64, "aB3dE5")
        );
        let line = format!("x {key} RSA PRIVATE KEY-----");
        assert_eq!(found(&line), [("private-key", key.as_str())]);
        let cut = format!("-----BEGIN PRIVATE KEY-----\n{}", random(64, "aB3dE5"));
        assert_eq!(found(&cut), [("private-key", cut.as_str())]);
    }
}
