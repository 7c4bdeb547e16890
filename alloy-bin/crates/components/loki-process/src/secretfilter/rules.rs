//! The rules that find secrets: the documented formats of tokens, with the names that Gitleaks uses for them.

use std::ops::Range;
use std::sync::LazyLock;

use regex::{Regex, RegexBuilder};

/// The rules: the name, texts of which one is in every secret of the kind, and the expression. If the
/// expression has a group, only the group is the secret.
const RULES: &[(&str, &[&str], &str)] = &[
    (
        "private-key",
        &["PRIVATE KEY"],
        r"-----BEGIN [A-Z0-9 ]{0,40}PRIVATE KEY(?: BLOCK)?-----[\s\S]{32,}?(?:-----END|\z)",
    ),
    ("aws-access-token", &["AKIA", "ASIA", "ABIA", "ACCA"], r"\b((?:AKIA|ASIA|ABIA|ACCA)[A-Z0-9]{16})\b"),
    (
        "azure-ad-client-secret",
        &["Q~"],
        r"(?:^|[^A-Za-z0-9_~.-])([A-Za-z0-9_~.]{3}[0-9]Q~[A-Za-z0-9_~.-]{31,34})",
    ),
    ("gcp-api-key", &["AIza"], r"\b(AIza[A-Za-z0-9_-]{35})"),
    ("github-pat", &["ghp_"], r"\bghp_[A-Za-z0-9]{36,}"),
    ("github-oauth", &["gho_"], r"\bgho_[A-Za-z0-9]{36,}"),
    ("github-app-token", &["ghu_", "ghs_"], r"\bgh[us]_[A-Za-z0-9]{36,}"),
    ("github-refresh-token", &["ghr_"], r"\bghr_[A-Za-z0-9]{36,}"),
    ("github-fine-grained-pat", &["github_pat_"], r"\bgithub_pat_[A-Za-z0-9_]{60,}"),
    ("gitlab-pat", &["glpat-"], r"\bglpat-[A-Za-z0-9_.-]{20,}"),
    ("gitlab-deploy-token", &["gldt-"], r"\bgldt-[A-Za-z0-9_-]{20,}"),
    ("gitlab-runner-authentication-token", &["glrt-"], r"\bglrt-[A-Za-z0-9_.-]{20,}"),
    ("gitlab-cicd-job-token", &["glcbt-"], r"\bglcbt-[A-Za-z0-9_-]{20,}"),
    ("grafana-service-account-token", &["glsa_"], r"\bglsa_[A-Za-z0-9]{32}_[A-Fa-f0-9]{8}"),
    ("grafana-cloud-api-token", &["glc_"], r"\bglc_[A-Za-z0-9+/]{32,400}={0,3}"),
    ("grafana-api-key", &["eyJrIjoi"], r"\beyJrIjoi[A-Za-z0-9+/]{60,400}={0,3}"),
    ("slack-bot-token", &["xoxb-"], r"\bxoxb-[0-9]{8,14}-[A-Za-z0-9-]{10,}"),
    ("slack-user-token", &["xoxp-", "xoxe-"], r"\bxox[pe](?:-[0-9]{8,14}){2,3}-[A-Za-z0-9-]{20,}"),
    ("slack-app-token", &["xapp-"], r"\bxapp-[0-9]-[A-Z0-9]+-[0-9]+-[A-Za-z0-9]{20,}"),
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
    ("pypi-upload-token", &["pypi-AgE"], r"\bpypi-AgE[A-Za-z0-9_-]{50,1000}"),
    ("rubygems-api-token", &["rubygems_"], r"\brubygems_[a-f0-9]{48}\b"),
    ("dockerhub-pat", &["dckr_pat_"], r"\bdckr_pat_[A-Za-z0-9_-]{20,}"),
    ("openai-api-key", &["T3BlbkFJ"], r"\bsk-[A-Za-z0-9_-]{16,}T3BlbkFJ[A-Za-z0-9_-]{16,}"),
    ("anthropic-api-key", &["sk-ant-"], r"\bsk-ant-[a-z]+[0-9]{2}-[A-Za-z0-9_-]{80,}"),
    ("huggingface-access-token", &["hf_"], r"\bhf_[A-Za-z]{34}\b"),
    ("databricks-api-token", &["dapi"], r"\bdapi[a-f0-9]{32}(?:-[0-9])?\b"),
    ("digitalocean-pat", &["dop_v1_"], r"\bdop_v1_[a-f0-9]{64}\b"),
    ("digitalocean-access-token", &["doo_v1_"], r"\bdoo_v1_[a-f0-9]{64}\b"),
    ("digitalocean-refresh-token", &["dor_v1_"], r"\bdor_v1_[a-f0-9]{64}\b"),
    ("doppler-api-token", &["dp.pt."], r"\bdp\.pt\.[A-Za-z0-9]{40,}"),
    ("hashicorp-tf-api-token", &[".atlasv1."], r"\b[A-Za-z0-9]{14}\.atlasv1\.[A-Za-z0-9_=-]{60,70}"),
    ("vault-service-token", &["hvs."], r"\bhvs\.[A-Za-z0-9_-]{24,}"),
    ("vault-batch-token", &["hvb."], r"\bhvb\.[A-Za-z0-9_-]{100,}"),
    ("linear-api-key", &["lin_api_"], r"\blin_api_[A-Za-z0-9]{40}\b"),
    ("new-relic-user-api-key", &["NRAK-"], r"\bNRAK-[A-Z0-9]{27}\b"),
    ("postman-api-token", &["PMAK-"], r"\bPMAK-[a-f0-9]{24}-[a-f0-9]{34}\b"),
    ("pulumi-api-token", &["pul-"], r"\bpul-[a-f0-9]{40}\b"),
    ("sendgrid-api-token", &["SG."], r"\bSG\.[A-Za-z0-9_-]{22}\.[A-Za-z0-9_-]{43}"),
    ("sendinblue-api-token", &["xkeysib-"], r"\bxkeysib-[a-f0-9]{64}-[A-Za-z0-9]{16}\b"),
    ("shopify-access-token", &["shpat_"], r"\bshpat_[A-Fa-f0-9]{32}\b"),
    ("shopify-shared-secret", &["shpss_"], r"\bshpss_[A-Fa-f0-9]{32}\b"),
    ("telegram-bot-api-token", &[":AA"], r"\b([0-9]{8,10}:AA[A-Za-z0-9_-]{33})(?:$|[^A-Za-z0-9_-])"),
    ("twilio-api-key", &["SK"], r"\bSK[a-f0-9]{32}\b"),
    ("age-secret-key", &["AGE-SECRET-KEY-1"], r"\bAGE-SECRET-KEY-1[A-Z0-9]{58}\b"),
    ("jwt", &["eyJ"], r"\beyJ[A-Za-z0-9_-]{14,}\.eyJ[A-Za-z0-9_-]{14,}\.[A-Za-z0-9_-]{10,}={0,2}"),
    (
        GENERIC,
        &["key", "secret", "token", "passw", "pwd", "credential", "auth"],
        r#"(?i)(?:api|access|auth|client|private|secret|service)?[_. -]?(?:key|secret|token|passwd|password|pwd|credentials?|auth)["']?\s{0,3}(?::=|=>|=|:)\s{0,3}["'`]?([A-Za-z0-9_./+=-]{10,150})"#,
    ),
];

/// The rule for values whose name says that they are secret.
pub(super) const GENERIC: &str = "generic-api-key";
/// The lowest entropy of such a value, in bits per character. Words and numbers have less.
const ENTROPY_MIN: f64 = 3.5;

/// A rule with its compiled expression.
struct Rule {
    name: &'static str,
    keywords: &'static [&'static str],
    regex: Regex,
}

static COMPILED: LazyLock<(Regex, Vec<Rule>)> = LazyLock::new(|| {
    // The formats consist of ASCII characters, and without Unicode the expressions are faster.
    let compile = |text: &str| {
        let text = text.replace(r"\b", r"(?-u:\b)");
        RegexBuilder::new(&text).size_limit(64 << 20).build().expect("a test compiles all rules")
    };
    let rules = RULES.iter().map(|(name, keywords, text)| Rule { name, keywords, regex: compile(text) });
    let keywords: Vec<String> =
        RULES.iter().flat_map(|(_, keywords, _)| *keywords).map(|keyword| regex::escape(keyword)).collect();
    (compile(&format!("(?i:{})", keywords.join("|"))), rules.collect())
});

/// A secret in a line.
#[derive(Debug, PartialEq)]
pub(super) struct Finding {
    pub(super) rule: &'static str,
    pub(super) at: Range<usize>,
}

/// Returns true if there are rules whose names begin with this text.
pub(super) fn is_type(name: &str) -> bool {
    RULES.iter().any(|(rule, ..)| rule.starts_with(name))
}

/// Returns the secrets in a line, in their order. They do not overlap. `is_wanted` chooses among the rules.
pub(super) fn find(line: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<Finding> {
    let (any, rules) = &*COMPILED;
    // Most lines have no keyword, and need no more than this search.
    if !any.is_match(line) {
        return Vec::new();
    }
    let mut found: Vec<Finding> = Vec::new();
    let lower = line.to_ascii_lowercase();
    for rule in rules.iter().filter(|rule| is_wanted(rule.name)) {
        let is_generic = rule.name == GENERIC;
        let text = if is_generic { &lower } else { line };
        if !rule.keywords.iter().any(|keyword| text.contains(keyword)) {
            continue;
        }
        for captures in rule.regex.captures_iter(line) {
            let Some(secret) = captures.get(1).or_else(|| captures.get(0)) else { continue };
            let overlaps = |other: &Finding| secret.start() < other.at.end && other.at.start < secret.end();
            let is_plain = is_generic && !is_random(secret.as_str());
            if !is_plain && !found.iter().any(overlaps) {
                found.push(Finding { rule: rule.name, at: secret.range() });
            }
        }
    }
    found.sort_by_key(|finding| finding.at.start);
    found
}

/// Returns true if a value has digits, and as many different characters as random texts have.
fn is_random(text: &str) -> bool {
    let mut counts = [0_u32; 256];
    text.bytes().for_each(|byte| counts[usize::from(byte)] += 1);
    let length = text.len() as f64;
    let shares = counts.iter().filter(|count| **count > 0).map(|count| f64::from(*count) / length);
    let entropy: f64 = shares.map(|share| -share * share.log2()).sum();
    entropy >= ENTROPY_MIN && text.bytes().any(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(line: &str) -> Vec<(&'static str, &str)> {
        find(line, |_| true).into_iter().map(|finding| (finding.rule, &line[finding.at])).collect()
    }

    /// Returns a text that has the form of a token without being one.
    fn random(length: usize, alphabet: &str) -> String {
        let letters: Vec<char> = alphabet.chars().collect();
        (0..length).map(|at| letters[(at * 7 + at * at / 3) % letters.len()]).collect()
    }

    #[test]
    fn tokens_are_found_by_their_documented_forms() {
        const ALL: &str = "a8Kd3Xz0Qw5Lm2Rt9Yp1Bn6Vc4";
        const HEX: &str = "0a1b2c3d4e5f6789";
        let all = |length| random(length, ALL);
        let check = |rule: &str, secret: String| {
            for line in [secret.clone(), format!("sent \"{secret}\" to x"), format!("a={secret}&b=c")] {
                assert_eq!(found(&line), [(rule, secret.as_str())], "{line}");
            }
        };
        check("aws-access-token", format!("AKIA{}", random(16, "ABCDEFGH234567")));
        check("github-pat", format!("ghp_{}", all(36)));
        check("github-fine-grained-pat", format!("github_pat_{}_{}", all(22), all(59)));
        check("gitlab-pat", format!("glpat-{}", all(20)));
        check("grafana-service-account-token", format!("glsa_{}_{}", all(32), random(8, HEX)));
        check("slack-bot-token", format!("xoxb-123456789012-1234567890123-{}", all(24)));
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
        let check = |line: &str, expected: &[(&str, &str)]| assert_eq!(found(line), expected, "{line}");
        check("login password=x9$", &[]);
        check("api_key: \"q8Zr2LmX0vTb5NcE\"", &[("generic-api-key", "q8Zr2LmX0vTb5NcE")]);
        check("clientSecret=q8Zr2LmX0vTb5NcE done", &[("generic-api-key", "q8Zr2LmX0vTb5NcE")]);
        check("{\"token\":\"q8Zr2LmX0vTb5NcE\",\"n\":1}", &[("generic-api-key", "q8Zr2LmX0vTb5NcE")]);
        check("token=authentication", &[]);
        check("key=1111111111111111", &[]);
        check("the monkey=2024 and the keyboard", &[]);
        check("GET /index.html 200 1234", &[]);
    }

    #[test]
    fn a_private_key_is_found_over_lines_and_without_its_end() {
        let key = format!("-----BEGIN RSA PRIVATE KEY-----\n{}\n-----END", random(64, "aB3dE5"));
        let line = format!("x {key} RSA PRIVATE KEY-----");
        assert_eq!(found(&line), [("private-key", key.as_str())]);
        let cut = format!("-----BEGIN PRIVATE KEY-----\n{}", random(64, "aB3dE5"));
        assert_eq!(found(&cut), [("private-key", cut.as_str())]);
    }
}
