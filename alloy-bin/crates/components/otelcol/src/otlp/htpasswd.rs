//! [`Htpasswd`]: the users of a file that Apache's `htpasswd` has written.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use sha1::Sha1;
use subtle::ConstantTimeEq as _;

use alloy_system::{finished, spawn_blocking};

/// The longest password that is checked. The time of `$apr1$` grows with its length.
const PASSWORD_BYTES_MAX: usize = 1024;

/// The users with the hashes of their passwords.
pub(crate) struct Htpasswd {
    hashes: BTreeMap<String, String>,
    /// The password that each user has last got in with. A check of bcrypt takes as long as thousands of requests.
    verified: Mutex<BTreeMap<String, Vec<u8>>>,
    /// Held during a check, so that wrong passwords take at most one processor.
    checking: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for Htpasswd {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} users", self.hashes.len())
    }
}

impl PartialEq for Htpasswd {
    fn eq(&self, other: &Self) -> bool {
        self.hashes == other.hashes
    }
}

impl Htpasswd {
    /// Reads lines of `USER:HASH`. A later line of a user replaces an earlier one. The error shows no hash.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut hashes = BTreeMap::new();
        let lines = (1..).zip(text.lines().map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let (user, hash) = line
                .split_once(':')
                .ok_or_else(|| format!("line {number} is not USER:HASH"))?;
            let is_known = ["$2", "$apr1$", "{SHA}"]
                .iter()
                .any(|start| hash.starts_with(start));
            if !is_known && hash.starts_with(['$', '{']) {
                return Err(format!(
                    "line {number} has a kind of hash that is not supported; write it with `htpasswd -B`"
                ));
            }
            hashes.insert(user.to_owned(), hash.to_owned());
        }
        if hashes.is_empty() {
            return Err("there is no user".to_owned());
        }
        Ok(Htpasswd {
            hashes,
            verified: Mutex::default(),
            checking: tokio::sync::Mutex::default(),
        })
    }

    /// Returns true if the value of a header `Authorization` has a user with the right password.
    pub(crate) async fn allows(&self, authorization: &[u8]) -> bool {
        let Some((user, password)) = user_and_password(authorization) else {
            return false;
        };
        let Some(hash) = self.hashes.get(&user).cloned() else {
            return false;
        };
        let verified = || self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        let is_verified = || {
            verified()
                .get(&user)
                .is_some_and(|known| known.ct_eq(&password).into())
        };
        if is_verified() {
            return true;
        }
        let _turn = self.checking.lock().await;
        let given = password.clone();
        let is_right =
            is_verified() || finished(spawn_blocking(move || matches(&hash, &given)).await);
        if is_right {
            verified().insert(user, password);
        }
        is_right
    }
}

fn user_and_password(authorization: &[u8]) -> Option<(String, Vec<u8>)> {
    let (_, encoded) = authorization
        .split_at_checked(6)
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"basic "))?;
    let plain = STANDARD.decode(encoded.trim_ascii()).ok()?;
    let (user, password) = plain.split_at(plain.iter().position(|byte| *byte == b':')?);
    let password = Some(&password[1..]).filter(|password| password.len() <= PASSWORD_BYTES_MAX)?;
    Some((str::from_utf8(user).ok()?.to_owned(), password.to_vec()))
}

fn matches(hash: &str, password: &[u8]) -> bool {
    let expected = if hash.starts_with("$2") {
        return bcrypt::verify(password, hash).unwrap_or(false);
    } else if let Some(rest) = hash.strip_prefix("$apr1$") {
        apr1(password, rest.split('$').next().unwrap_or_default()).into_bytes()
    } else if hash.starts_with("{SHA}") {
        format!("{{SHA}}{}", STANDARD.encode(Sha1::digest(password))).into_bytes()
    } else {
        password.to_vec()
    };
    expected.ct_eq(hash.as_bytes()).into()
}

/// Returns the hash that `htpasswd` writes by default: MD5-crypt with Apache's prefix.
fn apr1(password: &[u8], salt: &str) -> String {
    const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let inner = Md5::digest([password, salt.as_bytes(), password].concat());
    let mut first = [password, b"$apr1$", salt.as_bytes()].concat();
    first.extend(inner.iter().cycle().take(password.len()));
    let bits = usize::BITS - password.len().leading_zeros();
    first.extend((0..bits).map(|bit| {
        if password.len() >> bit & 1 == 1 {
            0
        } else {
            password[0]
        }
    }));
    let mut digest = Md5::digest(first);
    for round in 0..1000 {
        let [before, after] = if round % 2 == 1 {
            [password, &digest]
        } else {
            [&digest, password]
        };
        let salt = if round % 3 == 0 { "" } else { salt };
        let middle = if round % 7 == 0 { &[] } else { password };
        digest = Md5::digest([before, salt.as_bytes(), middle, after].concat());
    }
    let mut hash = format!("$apr1${salt}$");
    for places in [
        &[0, 6, 12][..],
        &[1, 7, 13],
        &[2, 8, 14],
        &[3, 9, 15],
        &[4, 10, 5],
        &[11],
    ] {
        let number = places.iter().fold(0, |number, at: &usize| {
            number << 8 | usize::from(digest[*at])
        });
        hash.extend((0..=places.len()).map(|digit| char::from(DIGITS[number >> (6 * digit) & 63])));
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_kind_of_hash_lets_in_only_its_password() {
        let bcrypt = bcrypt::hash_with_salt("s3:cret", 4, [7; 16])
            .expect("valid")
            .to_string();
        let text = format!(
            "# users\r\nmd5:$apr1$r31abcde$Gy.nDQtFqO/tkUj423wVj1\r\n\r\nsha:{{SHA}}aB80Q8opHqWokaJ4IzGZtxC1YtA=\nplain:s3:cret\nbcrypt:{bcrypt}\n"
        );
        let users = Htpasswd::parse(&text).expect("valid");
        let allows = async |login: String| {
            users
                .allows(format!("basic {}", STANDARD.encode(login)).as_bytes())
                .await
        };
        for user in ["md5", "sha", "plain", "bcrypt"] {
            for (password, is_right) in [
                ("", false),
                ("s3:cret", true),
                ("s3:cre", false),
                ("s3:cret", true),
            ] {
                assert_eq!(
                    allows(format!("{user}:{password}")).await,
                    is_right,
                    "{user}:{password}"
                );
            }
        }
        assert!(
            !allows("nobody:s3:cret".to_owned()).await
                && !allows("md5:$apr1$r31abcde$Gy.nDQtFqO/tkUj423wVj1".to_owned()).await
        );
        for wrong in ["", "user", "user:$6$salt$hash"] {
            assert!(Htpasswd::parse(wrong).is_err(), "{wrong}");
        }
    }
}
