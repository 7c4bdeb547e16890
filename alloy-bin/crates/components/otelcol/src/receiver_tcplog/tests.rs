//! Tests of the way in which the bytes of a connection become entries.

use super::*;

/// Returns the entries of these parts of a connection.
fn entries(arguments: &str, parts: &[(&[u8], Rest)]) -> Vec<String> {
    let text = format!("listen_address = \"127.0.0.1:0\"\noutput {{ }}\n{arguments}\n");
    let arguments: Arguments = alloy_testing::otlp::decode(&text).unwrap();
    let (mut entries, mut found) = (Entries::new(arguments.settings.splitting), Vec::new());
    for (bytes, rest) in parts {
        entries.push(bytes, *rest, |text| found.push(text.to_owned()));
    }
    found
}

#[test]
fn entries_do_not_depend_on_packets() {
    let check = |arguments: &str, bytes: &[u8], expected: &[&str]| {
        for cut in 0..=bytes.len() {
            let (first, second) = bytes.split_at(cut);
            let parts = [
                (first, Rest::Comes),
                (b"", Rest::Pauses),
                (second, Rest::Comes),
                (b"", Rest::Ended),
            ];
            assert_eq!(entries(arguments, &parts), expected, "{arguments} {cut}");
        }
    };
    check(
        "",
        "one\r\n\n  zwölf \nlast".as_bytes(),
        &["one", "zwölf", "last"],
    );
    check("", b"\xef\xbb\xbfa\xff\n", &["a\u{fffd}"]);
    check(
        "encoding = \"utf-16le\"",
        b"a\0\n\0\x0a\x01\n\0",
        &["a", "\u{10a}"],
    );
    check("one_log_per_packet = true", b"a\nb\n", &["a\nb"]);
    check(
        "multiline { line_start_pattern = \"^E\" }",
        b"E1\n at\nE2\n",
        &["E1\n at", "E2"],
    );
    check(
        "multiline { line_end_pattern = \";$\" }",
        b"a\nb;\nc;\nd",
        &["a\nb;", "c;", "d"],
    );
}

#[test]
fn a_quiet_sender_ends_an_entry_but_no_line() {
    let multiline = "multiline { line_start_pattern = \"^E\" }";
    let after = |bytes, rest| entries(multiline, &[(bytes, Rest::Comes), (b"", rest)]);
    assert_eq!(after(b"E1\n at\n", Rest::Stalls), ["E1\n at"]);
    assert!(after(b"E1\n at\n", Rest::Pauses).is_empty());
    assert!(after(b"E1\n a", Rest::Stalls).is_empty());
}

#[test]
fn a_long_line_goes_on_in_the_next_entry() {
    let line = "é".repeat(50_000);
    for arguments in [
        "",
        "multiline { line_start_pattern = \"^E\" }",
        "one_log_per_packet = true",
    ] {
        let mut parts: Vec<_> = line
            .as_bytes()
            .chunks(999)
            .map(|part| (part, Rest::Comes))
            .collect();
        parts.push((b"\n", Rest::Ended));
        let found = entries(&format!("max_log_size = \"64KiB\"\n{arguments}"), &parts);
        assert_eq!((found.len(), found[0].len()), (2, 64 << 10), "{arguments}");
        assert_eq!(found.concat(), line);
    }
}
