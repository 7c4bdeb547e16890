//! Moves the user and the password of a URL into the options of the client, because URLs are visible in metrics
//! and in the agent's log.

use percent_encoding::percent_decode_str;

use super::options::{Credentials, HttpClientOptions, Text};
use alloy_config::Secret;

impl HttpClientOptions {
    /// Removes `user:password@` from a URL, and uses both for basic authentication. As in Go, they replace other
    /// credentials.
    pub fn take_user_from(&mut self, url: &mut String) {
        let Some((scheme, rest)) = url.split_once("://") else {
            return;
        };
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let Some((user, _)) = authority.rsplit_once('@') else {
            return;
        };
        let (username, password) = user.split_once(':').unwrap_or((user, ""));
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        self.credentials = Credentials::Basic {
            username: decoded(username),
            password: Text::Given(Secret::new(decoded(password))),
        };
        *url = format!("{scheme}://{}", &rest[user.len() + 1..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_of_a_url_becomes_basic_authentication() {
        let taken = |url: &str| {
            let (mut options, mut url) = (HttpClientOptions::default(), url.to_owned());
            options.take_user_from(&mut url);
            (url, options.credentials)
        };
        let basic = |username: &str, password: &str| Credentials::Basic {
            username: username.to_owned(),
            password: Text::Given(Secret::new(password)),
        };
        assert_eq!(
            taken("https://m%65:p@s:%2F@h:1/a@b"),
            ("https://h:1/a@b".into(), basic("me", "p@s:/"))
        );
        assert_eq!(
            taken("http://token@h"),
            ("http://h".into(), basic("token", ""))
        );
        assert_eq!(
            taken("http://h?a@b"),
            ("http://h?a@b".into(), Credentials::None)
        );
    }
}
