//! Joins the texts with which several members describe one cause. Each member has noticed it at another time, and has
//! its own consequences.

use std::collections::BTreeMap;

use jiff::Timestamp;

/// The text between a cause and each of its consequences.
pub(super) const CONSEQUENCE: &str = "\nAs a result, ";

/// The members that have each text.
pub(super) type Texts = BTreeMap<String, Vec<String>>;

/// Returns one text for each cause, with the earliest time and the consequences on one of its members. That member is
/// named, unless all have the same text.
pub(super) fn join(texts: Texts) -> Texts {
    let mut by_cause = BTreeMap::<String, Vec<(String, Vec<String>)>>::new();
    for (text, members) in texts {
        let cause = text.split(CONSEQUENCE).next().unwrap_or_default();
        by_cause
            .entry(without_times(cause))
            .or_default()
            .push((text, members));
    }
    by_cause.into_values().filter_map(join_one).collect()
}

/// The texts are sorted, so the first has the earliest time.
fn join_one(mut texts: Vec<(String, Vec<String>)>) -> Option<(String, Vec<String>)> {
    if texts.len() == 1 {
        return texts.pop();
    }
    let mut text = texts.first()?.0.split(CONSEQUENCE).next()?.to_owned();
    let mut with_consequences = texts
        .iter()
        .filter_map(|(text, members)| Some((text.split_once(CONSEQUENCE)?.1, members)));
    if let Some((consequences, members)) = with_consequences.next() {
        text += &format!(
            "{CONSEQUENCE}for example on {}, {consequences}",
            members.first()?
        );
    }
    let mut members: Vec<String> = texts.into_iter().flat_map(|(_, members)| members).collect();
    members.sort();
    members.dedup();
    Some((text, members))
}

fn without_times(text: &str) -> String {
    let is_time = |word: &str| {
        word.trim_end_matches([':', ','])
            .parse::<Timestamp>()
            .is_ok()
    };
    let words: Vec<&str> = text.split(' ').filter(|word| !is_time(word)).collect();
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_cause_is_told_once_and_another_one_apart() {
        let texts = [
            (
                "away since 2026-01-01T10:00:07Z: refused\nAs a result, 7 s behind",
                "a",
            ),
            ("away since 2026-01-01T10:00:02Z: refused", "b"),
            ("away since 2026-01-01T10:00:04Z: timed out", "c"),
        ];
        let joined = join(
            texts
                .map(|(text, member)| (text.to_owned(), vec![member.to_owned()]))
                .into(),
        );
        let joined: Vec<_> = joined
            .iter()
            .map(|(text, members)| (&**text, members.join(",")))
            .collect();
        assert_eq!(
            joined,
            [
                (
                    "away since 2026-01-01T10:00:02Z: refused\nAs a result, for example on a, 7 s behind",
                    "a,b".to_owned()
                ),
                ("away since 2026-01-01T10:00:04Z: timed out", "c".to_owned()),
            ]
        );
    }
}
