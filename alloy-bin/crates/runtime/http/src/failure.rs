//! The reasons for a request without an answer that callers treat differently.

/// The reason why [`HttpClient::send`](crate::HttpClient::send) has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failure {
    /// The credentials cannot be read, or the token server refuses them. An operator has to correct that.
    Credentials,
    /// There is no connection, so the server has not seen the request.
    Unreachable,
    /// Any other reason, such as a connection that broke.
    Other,
}

impl Failure {
    /// Returns the reason for an error of the client.
    pub fn of(error: &anyhow::Error) -> Self {
        let is_connect = |cause: &(dyn std::error::Error + 'static)| {
            cause
                .downcast_ref()
                .is_some_and(hyper_util::client::legacy::Error::is_connect)
        };
        if error.is::<BadCredentials>() {
            Failure::Credentials
        } else if error.chain().any(is_connect) {
            Failure::Unreachable
        } else {
            Failure::Other
        }
    }
}

/// The error for [`Failure::Credentials`], with its text.
#[derive(Debug)]
pub(super) struct BadCredentials(pub(super) String);

impl std::fmt::Display for BadCredentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for BadCredentials {}
