//! The messages that released versions sent. Tests read them for ever, because members of those
//! versions may be in any cluster.

/// The traffic that an agent received from two others. Each constant has the name of the release or commit that has sent it.
pub(crate) const SESSION_20F842F: &str = include_str!("../../fixtures/20f842f/session.txt");
/// The traffic from two agents during an outage of the endpoints.
pub(crate) const SESSION_0_2_0: &str = include_str!("../../fixtures/0.2.0/session.txt");
/// The traffic from two agents, which copy their backlogs during an outage of the endpoints.
pub(crate) const SESSION_0_3_0: &str = include_str!("../../fixtures/0.3.0/session.txt");
/// The traffic from two agents, whose reports tell how late a member is.
pub(crate) const SESSION_0_4_0: &str = include_str!("../../fixtures/0.4.0/session.txt");
/// The traffic from two agents, which bundle the messages of their groups.
pub(crate) const SESSION_0_5_0: &str = include_str!("../../fixtures/0.5.0/session.txt");
/// The traffic from two agents during and after an outage of the endpoints.
pub(crate) const SESSION_0_6_0: &str = include_str!("../../fixtures/0.6.0/session.txt");

/// One line of a recorded session.
pub(crate) struct Received {
    pub(crate) at_ms: u64,
    /// `packet`, `state`, or the name of a channel.
    pub(crate) kind: &'static str,
    pub(crate) from: &'static str,
    pub(crate) bytes: Vec<u8>,
}

/// Parses a recorded session. Its first line is a comment.
pub(crate) fn session(text: &'static str) -> Vec<Received> {
    let mut all = Vec::new();
    for line in text.lines().skip(1) {
        let [at_ms, kind, from, digits] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        all.push(Received {
            at_ms: at_ms.parse().expect("a number"),
            kind,
            from,
            bytes: bytes(digits),
        });
    }
    all
}

/// Returns the bytes with this name that the encoders of the first release wrote.
pub(crate) fn recorded(name: &str) -> Vec<u8> {
    let lines = include_str!("../../fixtures/0.1.0/wire.txt").lines();
    let found = lines
        .filter_map(|line| line.split_once(' '))
        .find(|(found, _)| *found == name);
    bytes(found.unwrap_or_else(|| panic!("{name} is not recorded")).1)
}

/// Converts hexadecimal digits to bytes.
fn bytes(text: &str) -> Vec<u8> {
    let digits = |pair: &[u8]| {
        std::str::from_utf8(pair)
            .ok()
            .and_then(|pair| u8::from_str_radix(pair, 16).ok())
    };
    text.as_bytes()
        .chunks(2)
        .map(|pair| digits(pair).expect("hexadecimal digits"))
        .collect()
}
