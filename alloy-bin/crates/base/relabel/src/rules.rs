//! The `rule` block: its arguments, their validation, and its effect on labels.

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use alloy_formats::SharedValues;
use alloy_go_compat::case::{to_lower, to_upper};
use alloy_go_compat::regex::Replacement;
use md5::{Digest, Md5};
use regex::Regex;

use super::label_set::LabelSet;
use super::pattern::{ANYTHING, Pattern};
use alloy_config::{
    Body, Capsule, CapsuleType, ConversionError, Decode, FromValue, Value, shown_label,
};

/// Rules in the order in which they are applied. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Rules(Arc<Vec<Arc<Rule>>>);

/// The value that components export as `rules`.
impl CapsuleType for Rules {
    const NAME: &'static str = "RelabelRules";
}

impl Rules {
    /// Returns the placeholder for exported rules in a configuration that is only checked.
    pub fn placeholder() -> Value {
        Capsule::new(Arc::new(Rules::default())).into()
    }

    /// Reads all blocks with that name. As in Alloy, the action `replace` sets only labels
    /// with classic names.
    pub fn read(body: &mut Body<'_>, block: &str) -> Self {
        Rules::shared(body.blocks(block))
    }

    /// Reads all blocks with that name, for the labels of targets, which may have any name.
    pub fn read_for_targets(body: &mut Body<'_>, block: &str) -> Self {
        Rules::shared(body.blocks_of(&[block], |_, body| Rule::read(body, Names::Any)))
    }

    /// Replaces each rule by an equal one that is in use. The jobs of all monitors begin with the same dozen.
    fn shared(rules: Vec<Rule>) -> Self {
        static IN_USE: LazyLock<Mutex<SharedValues<Rule>>> = LazyLock::new(Mutex::default);
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        let mut shared = Vec::with_capacity(rules.len());
        for rule in rules {
            let text = rule.to_string();
            let known = in_use.get(&text).filter(|known| **known == rule);
            let rule = known.unwrap_or_else(|| Arc::new(rule));
            in_use.insert(&text, &rule);
            shared.push(rule);
        }
        Rules(Arc::new(shared))
    }

    /// True if there are no rules.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of rules.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the name of the rule with this index, such as `rule 2 of 3`.
    pub fn name(&self, index: usize) -> String {
        format!("rule {} of {}", index + 1, self.len())
    }

    /// Returns each rule as pages show it, without the texts that may be credentials.
    pub fn shown(&self) -> impl Iterator<Item = String> {
        self.iter().map(Rule::shown)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.0.iter().map(|rule| &**rule)
    }

    /// Rewrites the labels. Returns false if the series or target is dropped.
    pub fn apply<'a>(&'a self, labels: &mut LabelSet<'a>) -> bool {
        self.try_apply(labels).is_ok()
    }

    /// Rewrites the labels. The error is the index of the rule that drops the series or target.
    pub fn try_apply<'a>(&'a self, labels: &mut LabelSet<'a>) -> Result<(), usize> {
        let dropping = self.0.iter().position(|rule| !rule.apply(labels));
        dropping.map_or(Ok(()), Err)
    }
}

/// Writes each rule on a line of its own.
impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter().try_for_each(|rule| writeln!(f, "{rule}"))
    }
}

/// One rule.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Rule {
    action: Action,
    source_labels: Vec<String>,
    separator: String,
    pattern: Pattern,
    modulus: u64,
    target: Replacement,
    replacement: Replacement,
    names: Names,
    /// The attributes of which pages show only the size.
    hidden: Vec<&'static str>,
}

/// The names of labels that a rule may set.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Names {
    /// `[a-zA-Z_][a-zA-Z0-9_]*`
    Classic,
    /// Any text that is not empty.
    Any,
}

impl Names {
    fn have(self, name: &str) -> bool {
        match self {
            Names::Classic => is_label_name(name),
            Names::Any => !name.is_empty(),
        }
    }

    /// True if the text is a valid name that contains references to groups.
    fn have_template(self, text: &str) -> bool {
        self == Names::Any || is_label_template(text)
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Action {
    Replace,
    Keep,
    Drop,
    KeepEqual,
    DropEqual,
    HashMod,
    LabelMap,
    LabelDrop,
    LabelKeep,
    Lowercase,
    Uppercase,
}

const ACTIONS: [(&str, Action); 11] = [
    ("replace", Action::Replace),
    ("keep", Action::Keep),
    ("drop", Action::Drop),
    ("keepequal", Action::KeepEqual),
    ("dropequal", Action::DropEqual),
    ("hashmod", Action::HashMod),
    ("labelmap", Action::LabelMap),
    ("labeldrop", Action::LabelDrop),
    ("labelkeep", Action::LabelKeep),
    ("lowercase", Action::Lowercase),
    ("uppercase", Action::Uppercase),
];

impl FromValue for Action {
    /// Accepts upper and lower case, like Prometheus.
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(
            &Value::from(String::from_value(value)?.to_lowercase()),
            &ACTIONS,
        )
    }
}

impl Action {
    fn name(self) -> &'static str {
        ACTIONS
            .iter()
            .find(|(_, action)| *action == self)
            .map_or("", |(name, _)| name)
    }
}

const SEPARATOR: &str = ";";
const REPLACEMENT: &str = "$1";

impl Decode for Rule {
    fn decode(body: &mut Body<'_>) -> Self {
        Rule::read(body, Names::Classic)
    }
}

impl Rule {
    fn read(body: &mut Body<'_>, names: Names) -> Self {
        let action = body.optional("action", Action::Replace);
        let regex = body.optional("regex", ANYTHING.to_owned());
        let target: String = body.optional("target_label", String::new());
        let replacement: String = body.optional("replacement", REPLACEMENT.to_owned());
        let pattern = Pattern::new(&regex).unwrap_or_else(|reason| {
            body.error_at("regex", reason);
            Pattern::new(ANYTHING).expect("it is not even compiled")
        });
        let template = |text: &str| Replacement::new(text, |name| pattern.group(name));
        let rule = Rule {
            action,
            source_labels: body.optional("source_labels", Vec::new()),
            separator: body.optional("separator", SEPARATOR.to_owned()),
            modulus: body.optional("modulus", 0),
            target: template(&target),
            replacement: template(&replacement),
            pattern,
            names,
            hidden: hidden_attributes(body, &target, &replacement),
        };
        // The other checks would speak of the default action.
        if body.is_unread("action") {
            return rule;
        }
        if let Some((attribute, problem)) = rule.problem() {
            body.error_at(attribute, problem);
        } else if action == Action::Replace && !target.contains('$') && !names.have(&target) {
            let message = format!(
                "the rule has no effect, as in Alloy: target_label {target:?} must have only letters, digits \
                 and \"_\", and no digit first"
            );
            body.warn_at("target_label", message);
        }
        rule
    }

    /// Returns the first error that Prometheus would report, too (`relabel.Config.Validate`), with
    /// the name of the attribute.
    fn problem(&self) -> Option<(&'static str, String)> {
        use Action::*;
        let (action, name) = (self.action, self.action.name());
        let (target, replacement) = (self.target.text(), self.replacement.text());
        let has_pattern = self.pattern.text() != ANYTHING;
        let has_others =
            self.modulus != 0 || self.separator != SEPARATOR || replacement != REPLACEMENT;
        if action == HashMod && self.modulus == 0 {
            return Some((
                "modulus",
                "hashmod divides by modulus: set it to a number above zero".to_owned(),
            ));
        }
        let needs_target = matches!(
            action,
            Replace | HashMod | Lowercase | Uppercase | KeepEqual | DropEqual
        );
        if needs_target && target.is_empty() {
            let problem = format!("the action {name} works on one label: name it in target_label");
            return Some(("target_label", problem));
        }
        let is_template = action == Replace && self.names.have_template(target);
        if needs_target && target.contains('$') && !is_template && !self.names.have(target) {
            return Some((
                "target_label",
                format!("the action {name} cannot make a label's name of {target:?}"),
            ));
        }
        if matches!(action, Lowercase | Uppercase | KeepEqual | DropEqual)
            && replacement != REPLACEMENT
        {
            return Some((
                "replacement",
                format!("the action {name} has no use for replacement: remove it"),
            ));
        }
        if action == LabelMap && !self.names.have_template(replacement) {
            return Some((
                "replacement",
                format!("the action {name} cannot make a label's name of {replacement:?}"),
            ));
        }
        if matches!(action, KeepEqual | DropEqual) && (has_pattern || has_others) {
            let problem = format!(
                "the action {name} compares source_labels with target_label: remove the other arguments"
            );
            return Some(("action", problem));
        }
        let has_labels = !self.source_labels.is_empty() || !target.is_empty();
        if matches!(action, LabelDrop | LabelKeep) && (has_labels || has_others) {
            return Some((
                "action",
                format!("the action {name} selects labels by regex: remove the other arguments"),
            ));
        }
        None
    }

    pub(super) fn apply<'a>(&'a self, labels: &mut LabelSet<'a>) -> bool {
        let text = labels.join(&self.source_labels, &self.separator);
        match self.action {
            Action::Keep => return self.pattern.is_match(&text),
            Action::Drop => return !self.pattern.is_match(&text),
            Action::KeepEqual => return labels.get(self.target.text()) == text,
            Action::DropEqual => return labels.get(self.target.text()) != text,
            Action::Replace => self.replace(labels, &text),
            Action::Lowercase => labels.set(self.target.text(), to_lower(&text)),
            Action::Uppercase => labels.set(self.target.text(), to_upper(&text)),
            Action::HashMod => {
                labels.set(self.target.text(), (hash(&text) % self.modulus).to_string())
            }
            Action::LabelMap => self.map(labels),
            Action::LabelDrop => labels.retain(|name| !self.pattern.is_match(name)),
            Action::LabelKeep => labels.retain(|name| self.pattern.is_match(name)),
        }
        true
    }

    fn replace<'a>(&'a self, labels: &mut LabelSet<'a>, text: &str) {
        if let (Some(target), Some(replacement)) = (self.target.fixed(), self.replacement.fixed()) {
            if self.pattern.is_match(text) && self.names.have(target) {
                labels.set(target, replacement);
            }
            return;
        }
        let Some(found) = self.pattern.find(text) else {
            return;
        };
        let expand = |template: &'a Replacement| match template.fixed() {
            Some(text) => Cow::Borrowed(text),
            None => Cow::Owned(template.expand(|group| found.group(group))),
        };
        let target = expand(&self.target);
        if self.names.have(&target) {
            let replacement = expand(&self.replacement);
            labels.set(target, replacement);
        }
    }

    fn map(&self, labels: &mut LabelSet<'_>) {
        let mapped = labels.pairs().iter().filter_map(|(name, value)| {
            let found = self.pattern.find(name)?;
            Some((
                self.replacement.expand(|group| found.group(group)),
                value.clone(),
            ))
        });
        let mapped: Vec<_> = mapped.collect();
        for (name, value) in mapped {
            labels.set(name, value);
        }
    }
}

/// Writes the rule as in a configuration, without arguments that have their default.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &[])
    }
}

impl Rule {
    /// Returns the rule as pages show it, without the texts that may be credentials.
    pub(super) fn shown(&self) -> String {
        fmt::from_fn(|f| self.write(f, &self.hidden)).to_string()
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, hidden: &[&str]) -> fmt::Result {
        write!(f, "action = {:?}", self.action.name())?;
        if !self.source_labels.is_empty() {
            write!(f, ", source_labels = {:?}", self.source_labels)?;
        }
        let texts = [
            ("separator", self.separator.as_str(), SEPARATOR),
            ("regex", self.pattern.text(), ANYTHING),
            ("target_label", self.target.text(), ""),
            ("replacement", self.replacement.text(), REPLACEMENT),
        ];
        for (name, text, _) in texts.iter().filter(|(_, text, default)| text != default) {
            if hidden.contains(name) {
                write!(f, ", {name} = ({} bytes)", text.len())?;
            } else {
                write!(f, ", {name} = {text:?}")?;
            }
        }
        if self.modulus != 0 {
            write!(f, ", modulus = {}", self.modulus)?;
        }
        Ok(())
    }
}

/// Returns the attributes that come from a file or a response, and a replacement that its label would not show.
fn hidden_attributes(body: &mut Body<'_>, target: &str, replacement: &str) -> Vec<&'static str> {
    let mut hidden = vec!["separator", "regex", "target_label", "replacement"];
    hidden.retain(|name| body.is_private(name));
    let mut parts = replacement.split('$');
    let has_only_groups = parts.next() == Some("")
        && parts.all(|group| group.trim_matches(['{', '}']).parse::<u8>().is_ok());
    if !has_only_groups && shown_label(target, replacement) != replacement {
        body.show_by_size("replacement");
        hidden.push("replacement");
    }
    hidden
}

/// Returns the last eight bytes of the MD5, like Prometheus.
fn hash(text: &str) -> u64 {
    let digest: [u8; 16] = Md5::digest(text).into();
    u64::from_be_bytes(digest[8..].try_into().expect("eight of sixteen bytes"))
}

/// True for a classic name: `[a-zA-Z_][a-zA-Z0-9_]*`.
fn is_label_name(name: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    name.bytes().all(is_word)
        && name
            .bytes()
            .next()
            .is_some_and(|first| !first.is_ascii_digit())
}

/// True if this is a label's name with references to groups, by the rule of Prometheus.
fn is_label_template(text: &str) -> bool {
    static TEMPLATE: LazyLock<Regex> = LazyLock::new(|| {
        let word = "[0-9A-Za-z_]";
        let template = format!(r"^(?:(?:[a-zA-Z_]|\$(?:\{{{word}+\}}|{word}+))+{word}*)+$");
        Regex::new(&template).expect("the expression is a constant")
    });
    TEMPLATE.is_match(text)
}
