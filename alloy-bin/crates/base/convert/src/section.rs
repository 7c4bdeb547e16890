//! A mapping of settings. Each key that nobody has asked for is reported at the end, so nothing is left out silently.

use alloy_config::did_you_mean;

use crate::field::Field;
use crate::output::Block;
use crate::value::Value;

/// The settings of a mapping that have not been read yet.
pub(crate) struct Section<'a> {
    whole: Value<'a>,
    unread: Vec<Value<'a>>,
    asked: Vec<&'static str>,
    is_lenient: bool,
}

impl<'a> Section<'a> {
    pub(crate) fn new(whole: Value<'a>) -> Self {
        Section {
            whole,
            unread: whole.entries(),
            asked: Vec::new(),
            is_lenient: false,
        }
    }

    /// Reads keys in any letter case and only warns of unknown ones, as suits the stages of Promtail.
    pub(crate) fn lenient(mut self) -> Self {
        self.is_lenient = true;
        self
    }

    pub(crate) fn whole(&self) -> Value<'a> {
        self.whole
    }

    /// Returns a setting that has a value.
    pub(crate) fn take(&mut self, key: &'static str) -> Option<Value<'a>> {
        self.take_with_null(key).filter(|value| !value.is_null())
    }

    /// Returns a setting, even if its value is null.
    pub(crate) fn take_with_null(&mut self, key: &'static str) -> Option<Value<'a>> {
        self.asked.push(key);
        let is_wanted = |value: &Value<'_>| {
            value.key() == key || self.is_lenient && value.key().eq_ignore_ascii_case(key)
        };
        let at = self.unread.iter().position(is_wanted)?;
        Some(self.unread.remove(at))
    }

    /// Returns a setting, and reports if it is missing.
    pub(crate) fn require(&mut self, key: &'static str) -> Option<Value<'a>> {
        let value = self.take(key);
        if value.is_none() {
            let message = format!("{key:?} is missing in {:?}", self.whole.key());
            self.whole.refuse(&message, "");
        }
        value
    }

    /// Returns the elements of a setting that is a list.
    pub(crate) fn items(&mut self, key: &'static str) -> Vec<Value<'a>> {
        self.take(key).map(Value::items).unwrap_or_default()
    }

    /// Returns all unread settings whose keys end with `suffix`.
    pub(crate) fn take_all(&mut self, suffix: &str) -> Vec<Value<'a>> {
        let is_wanted = |value: &mut Value<'_>| value.key().ends_with(suffix);
        self.unread.extract_if(.., is_wanted).collect()
    }

    /// Converts the settings that `fields` lists into arguments and blocks of `block`.
    pub(crate) fn copy(&mut self, fields: &'static [Field], block: &mut Block) {
        for field in fields {
            field.copy(self, block);
        }
    }

    /// Reports the settings that were not read.
    pub(crate) fn finish(self) {
        for value in self.unread {
            let key = value.key();
            let similar = did_you_mean(key, self.asked.iter().copied());
            if self.is_lenient {
                let message = format!("unknown key {key:?} has no effect, as in Promtail");
                value.warn(&message, &similar.unwrap_or_default());
            } else {
                let hint = similar.as_deref();
                let hint = hint.unwrap_or("check its indentation, or remove it");
                value.refuse(&format!("unknown key {key:?}"), hint);
            }
        }
    }
}
