//! Notifies the service manager of the agent's state, as described in sd_notify(3): it sends one
//! datagram to the socket in `NOTIFY_SOCKET`. Without this variable nothing happens.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The connection to the service manager that has started the agent, if there is one.
pub(crate) struct ServiceManager(Option<UnixDatagram>);

impl ServiceManager {
    /// Connects to the service manager that the environment names.
    pub(crate) fn from_environment() -> ServiceManager {
        let Some(name) = std::env::var_os("NOTIFY_SOCKET") else {
            return ServiceManager(None);
        };
        match connect(&name) {
            Ok(socket) => ServiceManager(Some(socket)),
            Err(error) => {
                tracing::warn!(socket = %name.display(), %error, "cannot reach the service manager");
                ServiceManager(None)
            }
        }
    }

    /// Sends lines such as `READY=1`.
    pub(crate) fn tell(&self, lines: &str) {
        if let Some(Err(error)) = self.0.as_ref().map(|socket| socket.send(lines.as_bytes())) {
            tracing::warn!(%error, lines, "cannot send a notification to the service manager");
        }
    }

    /// Reports that the configuration is being loaded, and then the result.
    pub(crate) async fn reloading(&self, reload: impl Future<Output = Result<(), String>>) {
        let now = clock_gettime(ClockId::Monotonic);
        self.tell(&format!(
            "RELOADING=1\nMONOTONIC_USEC={}",
            now.tv_sec * 1_000_000 + now.tv_nsec / 1000
        ));
        let status = match reload.await {
            Ok(()) => "the configuration was loaded",
            Err(_) => {
                "the new configuration does not run, and the old one stays in use; the agent's log says why"
            }
        };
        self.tell(&format!("READY=1\nSTATUS={status}"));
    }

    /// Reports regularly that the agent is alive, twice as often as required. Returns at once if
    /// the service manager expects no reports.
    pub(crate) async fn watchdog(self: std::sync::Arc<Self>) {
        let number = |name| {
            std::env::var(name)
                .ok()
                .and_then(|text| text.parse::<u64>().ok())
        };
        let meant = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
        let (Some(within @ 1..), true) = (number("WATCHDOG_USEC"), meant) else {
            return;
        };
        let mut turns = tokio::time::interval(Duration::from_micros(within.div_ceil(2)));
        loop {
            turns.tick().await;
            self.tell("WATCHDOG=1");
        }
    }
}

/// Connects to a socket. The name is a path, or with a leading `@` a name in Linux' abstract
/// namespace.
fn connect(name: &OsStr) -> std::io::Result<UnixDatagram> {
    let address = match name.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(OsStr::from_bytes(path))?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.connect_addr(&address)?;
    // A service manager that does not read must not block the agent.
    socket.set_nonblocking(true)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_have_paths_or_abstract_names() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("socket");
        let abstract_name = format!("alloy-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&abstract_name).expect("a short name");
        for (bound, name) in [
            (UnixDatagram::bind(&path), path.into_os_string()),
            (
                UnixDatagram::bind_addr(&address),
                format!("@{abstract_name}").into(),
            ),
        ] {
            let manager = ServiceManager(Some(connect(&name).expect("somebody listens")));
            manager.tell("READY=1");
            let mut received = [0; 100];
            let length = bound
                .expect("a free name")
                .recv(&mut received)
                .expect("a datagram");
            assert_eq!(&received[..length], b"READY=1");
        }
        assert!(connect(OsStr::new("/nowhere/at/all")).is_err());
    }
}
