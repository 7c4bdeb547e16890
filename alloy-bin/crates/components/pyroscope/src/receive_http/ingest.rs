//! The parameters of a request to `/ingest`: the labels in `name`, and the rest of the query.

use url::form_urlencoded;

/// Splits the query into the labels of `name` and the other parameters, which stay as they are. The
/// error is human-readable.
pub(super) fn read(query: &str) -> Result<(Vec<(String, String)>, String), String> {
    let mut labels = None;
    let mut others = Vec::new();
    for part in query.split('&').filter(|part| !part.is_empty()) {
        match form_urlencoded::parse(part.as_bytes()).next() {
            Some((name, value)) if name == "name" => labels = Some(parse(&value)?),
            _ => others.push(part),
        }
    }
    let labels =
        labels.ok_or("the parameter \"name\" is missing, for example name=app{region=eu}")?;
    Ok((labels, others.join("&")))
}

/// Reads labels in the form `app{region=eu,host=a}`.
fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    let (app, rest) = text.split_once('{').unwrap_or((text, ""));
    let app = app.trim();
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "_.-/".contains(character);
    if app.is_empty() || !app.chars().all(is_allowed) {
        return Err(format!(
            "the name {app:?} is invalid: letters, digits and the characters _ . - / are allowed"
        ));
    }
    let mut labels = vec![("__name__".to_owned(), app.to_owned())];
    let rest = rest.split_once('}').map_or(rest, |(inside, _)| inside);
    for pair in rest.split(',').filter(|pair| !pair.trim().is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let (name, value) = (name.trim(), value.trim());
        if name.is_empty()
            || !name
                .chars()
                .all(|character| is_allowed(character) && !"-/".contains(character))
        {
            return Err(format!(
                "the label name {name:?} is invalid: letters, digits, _ and . are allowed"
            ));
        }
        labels.push((name.to_owned(), value.to_owned()));
    }
    Ok(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_contains_the_labels_and_the_rest_stays() {
        let check = |query: &str, labels: &[(&str, &str)], others: &str| {
            let read = read(query).unwrap_or_else(|error| panic!("{query}: {error}"));
            let pairs: Vec<_> = read
                .0
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str()))
                .collect();
            assert_eq!((pairs.as_slice(), read.1.as_str()), (labels, others));
        };
        check(
            "name=app&from=1&until=2",
            &[("__name__", "app")],
            "from=1&until=2",
        );
        check(
            "format=jfr&name=shop%2Fcart%7Bregion%3Deu%2C+host%3Da%3Db%7D&x=%26",
            &[("__name__", "shop/cart"), ("region", "eu"), ("host", "a=b")],
            "format=jfr&x=%26",
        );
        check("name=a%7B%7D", &[("__name__", "a")], "");
        for wrong in [
            "",
            "from=1",
            "name=",
            "name=a%20b",
            "name=a%7B%C3%BC%3D1%7D",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
