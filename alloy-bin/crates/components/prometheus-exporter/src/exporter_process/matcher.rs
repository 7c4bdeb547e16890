//! A block `matcher`: the conditions for a process, and the template for the name of its group.

use std::borrow::Cow;
use std::collections::BTreeMap;

use alloy_config::{Body, Decode, did_you_mean};
use alloy_go_compat::regex::go_regex;
use alloy_template::{Fields, Nested, Template};
use jiff::Timestamp;
use nix::unistd::{Uid, User};
use procfs::process::Process;
use regex::Regex;

/// The fields of a template that are texts, and the other ones.
const TEXTS: [&str; 6] = ["Comm", "ExeBase", "ExeFull", "PID", "StartTime", "Username"];
const NESTED: [&str; 2] = ["Cgroups", "Matches"];

/// The length after which the kernel cuts the name of a process.
const NAME_BYTES_MAX: usize = 15;

/// The conditions, of which an empty list is none.
pub(super) struct Matcher {
    names: Vec<String>,
    programs: Vec<String>,
    patterns: Vec<Regex>,
    /// The template is missing only in a block with an error.
    template: Option<Template>,
}

/// A process without a group.
pub(super) struct Candidate<'a> {
    pub(super) process: &'a Process,
    pub(super) name: &'a str,
    pub(super) command: Vec<String>,
    pub(super) started: Timestamp,
}

/// The fields of a template. Those that need a file are read only when they are used.
struct Values<'a> {
    candidate: &'a Candidate<'a>,
    captures: BTreeMap<String, String>,
}

impl Decode for Matcher {
    fn decode(body: &mut Body<'_>) -> Self {
        let mut patterns = Vec::new();
        for text in body.optional("cmdline", Vec::<String>::new()) {
            match go_regex(&text) {
                Ok(pattern) => patterns.push(pattern),
                Err(error) => body.error_at("cmdline", error),
            }
        }
        let matcher = Matcher {
            names: body.optional("comm", Vec::new()),
            programs: body.optional("exe", Vec::new()),
            patterns,
            template: template(body),
        };
        if matcher.names.is_empty() && matcher.programs.is_empty() && !body.has("cmdline") {
            body.error(
                "a matcher needs comm, exe or cmdline; cmdline = [\".+\"] matches all programs",
            );
        }
        matcher
    }
}

fn template(body: &mut Body<'_>) -> Option<Template> {
    let text: String = body.optional("name", String::new());
    let template = Template::new(if text.is_empty() {
        "{{.ExeBase}}"
    } else {
        &text
    });
    let template = template
        .map_err(|mistake| body.error_at("name", mistake.message))
        .ok()?;
    let known = || TEXTS.into_iter().chain(NESTED);
    for field in template.fields().unwrap_or_default() {
        if !known().any(|known| known == field) {
            let hint = did_you_mean(field, known()).map(|hint| format!("; {hint}"));
            body.error_at(
                "name",
                format!("there is no field .{field}{}", hint.unwrap_or_default()),
            );
        }
    }
    Some(template)
}

impl Matcher {
    /// Returns the name of the process's group, or the error of the template, if the process meets the conditions.
    pub(super) fn group_of(&self, candidate: &Candidate<'_>) -> Option<Result<String, String>> {
        let program = candidate.command.first();
        let is_program = |wanted: &String| {
            program.is_some_and(|path| wanted == path || wanted == base_name(path))
        };
        let is_cut = candidate.name.len() == NAME_BYTES_MAX;
        let is_name =
            |name: &String| name == candidate.name || is_cut && name.starts_with(candidate.name);
        let has_name = self.names.is_empty() || self.names.iter().any(is_name);
        if !has_name || !(self.programs.is_empty() || self.programs.iter().any(is_program)) {
            return None;
        }
        let (line, mut captures) = (candidate.command.join(" "), BTreeMap::new());
        for pattern in &self.patterns {
            let found = pattern.captures(&line)?;
            for name in pattern.capture_names().flatten() {
                let text = found.name(name).map_or("", |text| text.as_str());
                captures.insert(name.to_owned(), text.to_owned());
            }
        }
        let values = Values {
            candidate,
            captures,
        };
        Some(self.template.as_ref()?.expand(&values))
    }
}

impl Fields for Values<'_> {
    fn field(&self, name: &str) -> Option<Cow<'_, str>> {
        let candidate = self.candidate;
        let program = candidate.command.first().map(String::as_str);
        Some(match name {
            "Comm" => candidate.name.into(),
            "ExeBase" => program.map_or(candidate.name, base_name).into(),
            "ExeFull" => program.unwrap_or(candidate.name).into(),
            "PID" => candidate.process.pid().to_string().into(),
            "StartTime" => candidate
                .started
                .strftime("%F %T%.f +0000 UTC")
                .to_string()
                .into(),
            "Username" => {
                let id = candidate.process.status().ok()?.euid;
                let user = User::from_uid(Uid::from_raw(id)).ok().flatten();
                user.map_or_else(|| id.to_string(), |user| user.name).into()
            }
            _ => return None,
        })
    }

    fn nested(&self, name: &str) -> Option<Nested> {
        match name {
            "Matches" => Some(Nested::Map(self.captures.clone())),
            "Cgroups" => {
                let groups = self.candidate.process.cgroups().into_iter().flatten();
                Some(Nested::List(groups.map(|group| group.pathname).collect()))
            }
            _ => None,
        }
    }

    fn all(&self) -> BTreeMap<String, String> {
        let field = |name: &str| Some((name.to_owned(), self.field(name)?.into_owned()));
        TEXTS.into_iter().filter_map(field).collect()
    }
}

fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
