//! The hint "did you mean": finds the known name that is most similar to an unknown one.

/// The maximum number of names to compare. Nobody writes more by hand, and comparing all of them
/// would take seconds.
const CANDIDATES_MAX: usize = 2000;

/// Returns a hint with the candidate most similar to `name`, if it is similar enough for a typing
/// error: one letter may differ, in longer names up to a third of the letters.
pub fn did_you_mean<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let letters = name.chars().count();
    let limit = (letters / 3).max(1);
    candidates
        .into_iter()
        .take(CANDIDATES_MAX)
        // The difference in length is the smallest possible distance. Check it first, because a
        // name may be a megabyte long.
        .filter(|candidate| candidate.chars().count().abs_diff(letters) <= limit)
        .map(|candidate| (strsim::levenshtein(name, candidate), candidate))
        .filter(|(distance, _)| *distance <= limit && *distance < letters)
        .min()
        .map(|(_, candidate)| format!("did you mean \"{candidate}\"?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, expected: Option<&str>) {
        let hint = did_you_mean(name, ["url", "targets", "forward_to"]);
        assert_eq!(
            hint,
            expected.map(|expected| format!("did you mean \"{expected}\"?")),
            "{name}"
        );
    }

    #[test]
    fn only_near_names_are_suggested() {
        check("ur", Some("url"));
        check("target", Some("targets"));
        check("forwardto", Some("forward_to"));
        check("job", None);
        check("x", None);
        check("", None);
    }
}
