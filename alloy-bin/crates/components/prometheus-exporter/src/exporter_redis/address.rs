//! The argument `redis_addr`: `HOST:PORT`, `redis://USER:PASSWORD@HOST:PORT`, the same with `rediss` for TLS, or `unix://PATH`.

use alloy_config::Secret;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::database::link::Address;

const SHAPE: &str = "must be host:6379, redis://host:6379, rediss://host:6379 or unix:///path; a password belongs in redis_password";

/// A parsed address.
#[derive(Debug, PartialEq)]
pub(super) struct Place {
    pub(super) address: Address,
    pub(super) has_tls: bool,
    pub(super) user: String,
    pub(super) password: Secret,
    /// The text without its account.
    pub(super) shown: String,
}

impl Place {
    /// Parses an address. The error never quotes the text.
    pub(super) fn parse(text: &str) -> Result<Place, &'static str> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or(("redis", text));
        let has_tls = match scheme {
            "redis" | "valkey" | "tcp" => false,
            "rediss" | "valkeys" => true,
            "unix" => return Ok(Place::unix(rest)),
            _ => return Err(SHAPE),
        };
        let url = Url::parse(&format!("redis://{rest}")).map_err(|_| SHAPE)?;
        // Anything but the number of a database may be the rest of a password.
        let mut database = url.path().trim_start_matches('/').bytes();
        let has_more = url.query().is_some() || url.fragment().is_some();
        if has_more || !database.all(|byte| byte.is_ascii_digit()) {
            return Err(SHAPE);
        }
        let host = url.host_str().ok_or(SHAPE)?.trim_matches(['[', ']']);
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let without_account = rest.rsplit('@').next().unwrap_or(rest);
        Ok(Place {
            address: Address::Tcp(host.to_owned(), url.port().unwrap_or(6379)),
            has_tls,
            user: decoded(url.username()),
            password: Secret::new(decoded(url.password().unwrap_or_default())),
            shown: format!("{}{without_account}", &text[..text.len() - rest.len()]),
        })
    }

    pub(super) fn unix(path: &str) -> Place {
        Place {
            address: Address::Unix(path.into()),
            has_tls: false,
            user: String::new(),
            password: Secret::default(),
            shown: format!("unix://{path}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_shown_as_written_without_its_account() {
        for (text, host, port, has_tls, password, shown) in [
            ("cache:6380", "cache", 6380, false, "", "cache:6380"),
            ("cache", "cache", 6379, false, "", "cache"),
            (
                "redis://:p%40@cache/2",
                "cache",
                6379,
                false,
                "p@",
                "redis://cache/2",
            ),
            (
                "valkeys://u:p@[::1]:7",
                "::1",
                7,
                true,
                "p",
                "valkeys://[::1]:7",
            ),
        ] {
            let place = Place::parse(text).expect(text);
            assert_eq!(place.address, Address::Tcp(host.to_owned(), port));
            assert_eq!(
                (place.has_tls, place.password.expose()),
                (has_tls, password)
            );
            assert_eq!(place.shown, shown);
        }
        assert_eq!(Place::parse("unix:///run/r"), Ok(Place::unix("/run/r")));
        for text in [
            "",
            "http://cache",
            "redis://u:1/2@cache",
            "redis://u:1#2@cache",
        ] {
            assert_eq!(Place::parse(text), Err(SHAPE), "{text}");
        }
    }
}
