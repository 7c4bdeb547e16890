//! Tests of both formats. The expected parts are those that Alloy's parser finds, unless a comment
//! says otherwise.

use super::*;

const HOUR: i64 = 3_600_000_000_000;
/// 2024-06-01T00:00:00Z
const NOW: i64 = 1_717_200_000_000_000_000;

fn read(text: &str, format: Format) -> Message<'_> {
    Message::read(text, &dialect(format, Cisco::default()), NOW)
}

fn dialect(format: Format, cisco: Cisco) -> Dialect {
    Dialect {
        format,
        cisco,
        zones: vec![TimeZone::UTC],
    }
}

/// Returns time (in hours before or after now), hostname, program, process ID, message ID and text.
fn parts<'t>(message: &Message<'t>) -> (Option<i64>, [&'t str; 5]) {
    let Message {
        timestamp_ns,
        hostname,
        app_name,
        proc_id,
        msg_id,
        text,
        ..
    } = message;
    (
        timestamp_ns.map(|time| (time - NOW) / HOUR),
        [hostname, app_name, proc_id, msg_id, text],
    )
}

#[test]
fn messages_by_rfc_5424() {
    let check = |text: &str, time: Option<i64>, expected: [&str; 5]| {
        assert_eq!(
            parts(&read(text, Format::Rfc5424)),
            (time, expected),
            "{text}"
        );
    };
    check(
        "<13>1 2024-06-01T03:00:00.003Z h.example a 12 ID47 - text",
        Some(3),
        ["h.example", "a", "12", "ID47", "text"],
    );
    check(
        "<13>1 2024-06-01T03:00:00.000000001+01:00 h a - - - text",
        Some(2),
        ["h", "a", "", "", "text"],
    );
    check("<13>1 - - - - - -", None, ["", "", "", "", ""]);
    check(
        "<13>1 - - - - - -  two blanks",
        None,
        ["", "", "", "", " two blanks"],
    );
    check(
        "<13>2 - - - - - - line\nline",
        None,
        ["", "", "", "", "line\nline"],
    );
    // Alloy leaves the byte-order mark in the text.
    check(
        "<13>1 - - - - - - \u{feff}text",
        None,
        ["", "", "", "", "text"],
    );

    let text = r#"<165>1 - - - - - [a@1 x="1" y="q\"\]\\\n"][b] text"#;
    let message = read(text, Format::Rfc5424);
    assert_eq!(
        message.data,
        [("a@1", "x", "1".into()), ("a@1", "y", "q\"]\\\\n".into())]
    );
    assert_eq!(
        (message.severity(), message.facility()),
        (Some("notice"), Some("local4"))
    );
}

#[test]
fn messages_by_rfc_3164() {
    let check = |text: &str, time: Option<i64>, expected: [&str; 4]| {
        let [hostname, app_name, proc_id, text_expected] = expected;
        let expected = (time, [hostname, app_name, proc_id, "", text_expected]);
        assert_eq!(parts(&read(text, Format::Rfc3164)), expected, "{text}");
    };
    check(
        "<13>Jun  1 02:00:00 h-1 su: 'su root' failed",
        Some(2),
        ["h-1", "su", "", "'su root' failed"],
    );
    check(
        "<13>Jun  1 02:00:00 h sshd[12]: Failed: x",
        Some(2),
        ["h", "sshd", "12", "Failed: x"],
    );
    check(
        "<13>Jun  1 02:00:00 10.0.0.99 Use it!",
        Some(2),
        ["10.0.0.99", "", "", "Use it!"],
    );
    check(
        "<13>Jun  1 02:00:00 tag: no host",
        Some(2),
        ["", "tag", "", "no host"],
    );
    check(
        "<13>Jun  1 02:00:00 tag[1]: no host",
        Some(2),
        ["", "tag", "1", "no host"],
    );
    check(
        "<13>Jun  1 02:00:00 h tag:",
        Some(2),
        ["h", "tag", "", "tag:"],
    );
    check(
        "<13>Jun  1 02:00:00 h tag:  two",
        Some(2),
        ["h", "tag", "", " two"],
    );
    check(
        "<13>Jun  1 02:00:00 h tag:no blank",
        Some(2),
        ["h", "tag", "", "tag:no blank"],
    );
    check(
        "<13>Jun  1 02:00:00 h a b: x",
        Some(2),
        ["h", "", "", "a b: x"],
    );
    check(
        "<13>Jun  1 02:00:00 h %ASA-6-302013: Built",
        Some(2),
        ["h", "%ASA-6-302013", "", "Built"],
    );
    check("<13>Jun  1 02:00:00 word", Some(2), ["", "", "", "word"]);
    check(
        "<13>Dec 31 23:00:00 h a: x",
        Some(24 * 213 + 23),
        ["h", "a", "", "x"],
    );
    // Alloy refuses the following messages, or damages their text.
    check("<13>Jun 01 02:00:00 h a: x", Some(2), ["h", "a", "", "x"]);
    check(
        "<13>Jun  1 02:00:00 h {\"a\": 1}",
        Some(2),
        ["h", "", "", "{\"a\": 1}"],
    );
    check(
        "<13>Jun  1 02:00:00 h tag[1] x",
        Some(2),
        ["h", "", "", "tag[1] x"],
    );
    check(
        "<13>Jun  1 02:00:00 fe80::1 kernel: up",
        Some(2),
        ["fe80::1", "kernel", "", "up"],
    );
    check(
        "<13>2024-06-01T03:00:00+01:00 h a[1]: x",
        Some(2),
        ["h", "a", "1", "x"],
    );
    check("<13>no time here", None, ["", "", "", "no time here"]);
    check(
        "<13>Jun 31 02:00:00 h a: x",
        None,
        ["", "", "", "Jun 31 02:00:00 h a: x"],
    );
}

#[test]
fn years_change_between_sending_and_receiving() {
    let january = 1_704_067_200_000_000_000;
    let check = |text: &str, now_ns: i64, seconds: i64| {
        let message = Message::read(text, &dialect(Format::Rfc3164, Cisco::default()), now_ns);
        assert_eq!(
            message.timestamp_ns,
            Some(january + seconds * 1_000_000_000),
            "{text}"
        );
    };
    check("<13>Dec 31 23:59:59 h a: x", january, -1);
    check("<13>Jan  1 00:00:01 h a: x", january - 1, 1);
    check("<13>Jan  1 00:00:01 h a: x", january, 1);
}

#[test]
fn messages_of_ciscos_devices() {
    let check = |text: &str, cisco: Cisco, expected: [&str; 5]| {
        let message = Message::read(text, &dialect(Format::Rfc3164, cisco), NOW);
        let Message {
            counter,
            sequence,
            hostname,
            app_name,
            text: said,
            ..
        } = &message;
        assert_eq!(
            [*counter, sequence, hostname, app_name, said],
            expected,
            "{text}"
        );
        assert_eq!(
            message.timestamp_ns.map(|time| (time - NOW) / HOUR),
            Some(2),
            "{text}"
        );
    };
    let all = Cisco {
        message_counter: true,
        sequence_number: true,
        hostname: true,
    };
    let expected = ["237", "485", "router1", "%SYS-5-CONFIG_I", "Configured"];
    check(
        "<189>237: 000485: router1: *Jun  1 02:00:00.295: %SYS-5-CONFIG_I: Configured",
        all,
        expected,
    );
    check(
        "<189>237: 000485: router1: Jun  1 02:00:00: %SYS-5-CONFIG_I: Configured",
        all,
        expected,
    );
    let expected = ["237", "", "router1", "%SYS-5-CONFIG_I", "Configured"];
    check(
        "<189>237: router1: Jun  1 02:00:00: %SYS-5-CONFIG_I: Configured",
        all,
        expected,
    );
    let expected = ["22191", "22546", "sw1", "%LINK-3-UPDOWN", "down"];
    check(
        "<189>22191: sw1: 022546: Jun  1 02:00:00.1 CET: %LINK-3-UPDOWN: down",
        all,
        expected,
    );
    let expected = ["", "", "sw1", "%LINK-3-UPDOWN", "down"];
    check(
        "<189>22191: sw1: 022546: Jun  1 2024 02:00:00: %LINK-3-UPDOWN: down",
        Cisco::default(),
        expected,
    );
    let counter = Cisco {
        message_counter: true,
        ..Cisco::default()
    };
    let expected = ["237", "", "", "%SYS-5-CONFIG_I", "Configured"];
    check(
        "<189>237: Jun  1 02:00:00: %SYS-5-CONFIG_I: Configured",
        counter,
        expected,
    );
}

#[test]
fn each_format_is_understood_by_a_listener_for_the_other() {
    let old = "<13>Jun  1 02:00:00 h a: x";
    assert_eq!(read(old, Format::Rfc5424), read(old, Format::Rfc3164));
    let new = "<13>1 2024-06-01T03:00:00Z h a p i - x";
    assert_eq!(read(new, Format::Rfc5424), read(new, Format::Rfc3164));
    let number = read("<13>1 file was copied", Format::Rfc3164);
    assert_eq!(number.text, "1 file was copied");
}

#[test]
fn raw_messages_keep_their_text() {
    let message = read("<165>CEF:0|a b ", Format::Raw);
    assert_eq!(
        (message.text, message.severity()),
        ("CEF:0|a b", Some("notice"))
    );
    let message = read("CEF:0|a", Format::Raw);
    assert_eq!((message.text, message.severity()), ("CEF:0|a", None));
}

#[test]
fn headers_of_vendors_give_no_wrong_parts() {
    let check = |text: &str, time: Option<i64>, [hostname, app_name, rest]: [&str; 3]| {
        let message = read(text, Format::Rfc5424);
        let (found_time, [found_host, found_app, _, msg_id, text_found]) = parts(&message);
        assert_eq!(
            (found_time, [found_host, found_app, msg_id, text_found]),
            (time, [hostname, app_name, "", rest]),
            "{text}"
        );
    };
    let at = "2024-06-01T02:00:00Z";
    check(
        &format!("<134>1 {at} gw CheckPoint 43 - [action:\"Accept\"]"),
        Some(2),
        ["gw", "CheckPoint", "[action:\"Accept\"]"],
    );
    check(
        &format!("<40>1 {at} host app web.1 - State changed"),
        Some(2),
        ["host", "app", "State changed"],
    );
    check(
        &format!("<134>1 {at} fw CEF:0|A B|C D|E F G|1"),
        Some(2),
        ["fw", "", "CEF:0|A B|C D|E F G|1"],
    );
    check(
        &format!("<134>1 {at} LEEF:1.0|A B|C"),
        Some(2),
        ["", "", "LEEF:1.0|A B|C"],
    );
    check(
        "<134>1 1717207200.1 MX84 flows src=a dst=b x",
        None,
        ["", "", "1 1717207200.1 MX84 flows src=a dst=b x"],
    );
    check("<11>404 not found", None, ["", "", "404 not found"]);
    check(
        "<189>237: %SYS-5-RELOAD: now",
        None,
        ["", "", "237: %SYS-5-RELOAD: now"],
    );
    check(
        "<166>Jun 01 2024 02:00:00 %ASA-6-302013 Built",
        Some(2),
        ["", "", "%ASA-6-302013 Built"],
    );
    check(
        "<166>Jun 01 2024 02:00:00 asa : %ASA-6-302013: Built",
        Some(2),
        ["asa", "%ASA-6-302013", "Built"],
    );
    check(
        "<189>: 2024 Jun  1 02:00:00 UTC: %ETHPORT-5-IF_UP: up",
        Some(2),
        ["", "%ETHPORT-5-IF_UP", "up"],
    );
    check(
        "<13>Jun 1 02:00:00 2024 ap wms[3]: up",
        Some(2),
        ["ap", "wms", "up"],
    );
    check(
        "<13>Jun  1 02:00:00 CRON: started",
        Some(2),
        ["", "CRON", "started"],
    );
    check("<13>Jun  1 02:00:00 a=b c=d", Some(2), ["", "", "a=b c=d"]);
    check(
        "<189>time=02:00:00 devname=fw",
        None,
        ["", "", "time=02:00:00 devname=fw"],
    );
    check(
        &format!("{at}: %FTD-6-430003: event"),
        Some(2),
        ["", "%FTD-6-430003", "event"],
    );
    check(
        "Jun  1 02:00:00 router dhcp: lease",
        Some(2),
        ["router", "dhcp", "lease"],
    );
}

#[test]
fn a_message_that_cannot_be_parsed_keeps_its_text() {
    for (text, expected) in [
        ("hello: you", "hello: you"),
        ("<192>x", "<192>x"),
        ("<>x", "<>x"),
        ("<13", "<13"),
        ("<13>1 yesterday h a p i - x", "1 yesterday h a p i - x"),
        ("<13>1 - h a", "1 - h a"),
        ("<13>1 - - - - - x", "x"),
        ("<13>1 - - - - - [a", "[a"),
        ("<13>1 - - - - - [a b=\"c]", "[a b=\"c]"),
        ("<13>1 - - - - - [a b]", "[a b]"),
        ("<13>1 - - - - - -x", "-x"),
    ] {
        let message = read(text, Format::Rfc5424);
        assert_eq!(
            parts(&message),
            (None, ["", "", "", "", expected]),
            "{text}"
        );
    }
}

#[test]
fn a_time_without_a_zone_is_in_the_zone_that_fits_its_arrival() {
    let berlin = TimeZone::get("Europe/Berlin").unwrap();
    let check = |text: &str, zones: &[&TimeZone], hours: i64| {
        let zones = zones.iter().map(|zone| (*zone).clone()).collect();
        let dialect = Dialect {
            zones,
            ..dialect(Format::Rfc3164, Cisco::default())
        };
        assert_eq!(
            parts(&Message::read(text, &dialect, NOW)).0,
            Some(hours),
            "{text}"
        );
    };
    check("<13>Jun  1 00:00:00 h a: x", &[&berlin], -2);
    check("<13>Jun  1 00:00:00 UTC: %A-1-B: x", &[&berlin], 0);
    check("<13>Jun  1 00:00:00 h a: x", &[&TimeZone::UTC, &berlin], 0);
    check("<13>Jun  1 02:00:00 h a: x", &[&TimeZone::UTC, &berlin], 0);
}
