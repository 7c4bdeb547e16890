//! Tests that expressions have the values that Alloy gives them, and that those of earlier releases still load.

use std::collections::BTreeMap;

use crate::syntax::{Diagnostics, Sources, parse_expression};
use crate::{FromValue, Secret, Value, evaluate, stdlib};

fn value(text: &str) -> Result<Value, String> {
    let mut sources = Sources::default();
    let id = sources.add("t", text);
    let mut scope = stdlib("host");
    scope.set("password", Value::Secret(Secret::new("hunter2")));
    parse_expression(&sources, id)
        .and_then(|expression| evaluate(&expression, &scope).map_err(Diagnostics::from))
        .map_err(|errors| errors.iter().map(|error| error.message.clone()).collect())
}

/// Compares an expression with a literal. `1` and `1.0` differ here.
#[track_caller]
fn check(text: &str, expected: &str) {
    let shown = |text| format!("{:?}", value(text));
    assert_eq!(shown(text), shown(expected), "{text}");
    assert!(value(expected).is_ok(), "{expected}");
}

#[track_caller]
fn check_error(text: &str, expected: &str) {
    let error = value(text).expect_err(text);
    assert!(error.contains(expected), "{text}: {error}");
}

#[test]
fn numbers_have_the_kinds_of_go() {
    check("010", "8");
    check("0644 + 00", "420");
    check("09 / 2", "4.5");
    check("010.5", "10.5");
    check("encoding.from_json(`5`) / 2", "2.5");
    check("encoding.from_json(`{\"a\": [1]}`)", "{a = [1.0]}");
    // Alloy rounds this number.
    check("encoding.from_json(`9007199254740993`)", "9007199254740993");
    check("[1, 2, 3][encoding.from_json(`3`) / 2]", "2");
    check(
        "string.join([encoding.from_json(`123456789012`)], ``)",
        "`123456789012`",
    );
}

#[test]
fn assignments_convert_scalars() {
    fn assigned<T: FromValue>(text: &str) -> Option<T> {
        T::from_value(&value(text).unwrap()).ok()
    }
    assert_eq!(assigned::<u32>("encoding.from_json(`5`) / 2"), Some(2));
    assert_eq!(assigned::<i32>("-1.9"), Some(-1));
    assert_eq!(assigned::<u32>("1e30"), None);
    assert_eq!(assigned::<String>("true").unwrap(), "true");
    let headers: BTreeMap<String, Secret> = assigned("{tenant = 1}").unwrap();
    assert_eq!(headers["tenant"].expose(), "1");
    assert_eq!(assigned::<bool>("`Yes`"), Some(true));
    assert_eq!(assigned::<bool>("`off`"), Some(false));
    assert_eq!(assigned::<bool>("`maybe`"), None);
    assert_eq!(assigned::<String>("password"), None);
}

#[test]
fn secrets_are_compared_and_formatted_and_stay_secret() {
    check("[password == `hunter2`, `` != password]", "[true, true]");
    let header = value("string.format(`Bearer %s`, password)").unwrap();
    assert_eq!(header, Value::Secret(Secret::new("Bearer hunter2")));
    assert!(matches!(
        value("string.format(`%v`, [password])"),
        Ok(Value::Secret(_))
    ));
    check_error("string.format(`%d`, password)", "got secret");
}

#[test]
fn texts_are_mapped_and_encoded_as_in_go() {
    check("string.to_upper(`straße`)", "`STRAßE`");
    check("string.to_lower(`ΟΔΟΣ İ`)", "`οδοσ i`");
    check("encoding.from_base64(`YR==`)", "`a`");
    check(
        r#"encoding.to_json({a = "<&>\u2028", n = [5.0, 0.5, 1e21, 1e20, 1e-7]})"#,
        r#"`{"a":"\u003c\u0026\u003e\u2028","n":[5,0.5,1e+21,100000000000000000000,1e-7]}`"#,
    );
    check(
        "encoding.to_json(encoding.from_json(`{\"a\":1}`))",
        "`{\"a\":1}`",
    );
}

#[test]
fn formats_have_indexes_stars_and_lists() {
    let format = |arguments: &str, expected: &str| {
        check(
            &format!("string.format({arguments})"),
            &format!("`{expected}`"),
        );
    };
    format("`%[1]s.%[1]s`, `db`", "db.db");
    format("`%[2]s %[1]s %s`, `a`, `b`", "b a b");
    format("`%[2]s`, `a`, `b`, `c`", "b");
    format("`%6.2[1]f|%[2]*[1]v`, 1.5, 5", "  1.50|  1.5");
    format("`%*d|%*d|%.*f`, 3, 1, -3, 2, 1, 0.25", "  1|2  |0.2");
    format(
        "`%g %G %E %b %o %c`, 0.5, 1e-7, 1.0, 5, 8, 65",
        "0.5 1E-07 1.000000E+00 101 10 A",
    );
    format(
        "`%q %v`, [`a`, `b`], [1, null, [true]]",
        r#"["a" "b"] [1 <nil> [true]]"#,
    );
    format("`%v`, {b = 1, a = `x`}", "map[a:x b:1]");
    format("`%x %X`, `255`, 255", "323535 FF");
    format("`%T %T %T`, 1, 1.5, `a`", "int float64 string");
    // Alloy writes marks such as `%!d(float64=5)` for these.
    format("`%d %s %s`, encoding.from_json(`5`), 7, true", "5 7 true");
    check_error("string.format(`%[0]s`, 1)", "must be [1] to [1]");
    check_error("string.format(`%[2]s`, 1)", "needs more than");
    check_error("string.format(`%[1s`, 1)", "an index");
    let wide = format!(
        "string.format(`%9999v`, string.split(`{}`, ``))",
        "a".repeat(20_000)
    );
    check_error(&wide, "too large");
}

#[cfg(feature = "yaml")]
#[test]
fn yaml_has_the_scalars_of_go() {
    let yaml = |text: &str, expected: &str| {
        check(
            &format!("encoding.from_yaml({})", serde_json::json!(text)),
            expected,
        )
    };
    yaml(
        "[no, on, y, Off, true, False]",
        "[`no`, `on`, `y`, `Off`, true, false]",
    );
    yaml(
        "[010, 0o10, 0x1f, 0b11, 1_000, +1, -0]",
        "[8, 8, 31, 3, 1000, 1, 0]",
    );
    yaml(
        "[1.0, 1e3, .5, '1', 1.2.3, 1:30]",
        "[1.0, 1000.0, 0.5, `1`, `1.2.3`, `1:30`]",
    );
    yaml("[~, null, Null, '']", "[null, null, null, ``]");
    yaml("", "null");
    yaml("# only a comment\n", "null");
    yaml("{1: a, no: b}", r#"{"1" = `a`, no = `b`}"#);
    yaml(
        "a: &a {x: 1}\nb: {<<: *a, y: 2}",
        "{a = {x = 1}, b = {x = 1, y = 2}}",
    );
    for text in [
        "---\na: 1\n---\n",
        "\u{feff}# c\r\n---\r\na: 1\r\n--- # d\r\nb: [\r\n",
        "%YAML 1.1\n---\na: 1\n...\n",
        "a: 1\n---\nb: 2",
        "--- {a: 1}\n---",
    ] {
        yaml(text, "{a = 1}");
    }
    yaml("a: |\n  ---\n---b: 1", r#"{a = "---\n", "---b" = 1}"#);
    // Earlier releases read these words as booleans.
    check(
        "!encoding.from_yaml(`no`) && encoding.from_yaml(`on`)",
        "true",
    );
}

#[cfg(feature = "json_path")]
#[test]
fn paths_have_the_operators_of_alloy_and_of_the_rfc() {
    const DOCUMENT: &str = r#"{"n": "top", "a-b": 1, "l": [
        {"n": "web", "p": 80, "t": ["x", "y"]}, {"n": "db", "p": 5432, "t": []}, {"n": "it's", "o": false}]}"#;
    let call = |path: &str| format!("json_path(`{DOCUMENT}`, `{path}`)");
    let path = |path: &str, expected: &str| check(&call(path), expected);
    for short in ["$.n", "@.n", ".n", "n", "['n']", "$[ \"\\u006e\" ]"] {
        path(short, "[`top`]");
    }
    path("$['a-b', 'n', 'none']", "[1, `top`]");
    path("$..n", "[`web`, `db`, `it's`, `top`]");
    path("$..t[-1]", "[`y`]");
    path("l[0].t.*", "[`x`, `y`]");
    path("l[1, 0, 9].p", "[5432, 80]");
    path("l[1:].n", "[`db`, `it's`]");
    path("l[:-1].n", "[`web`, `db`]");
    path("l[::-2].n", "[`it's`, `web`]");
    path("l[2:1]", "[]");
    let filter = |term: &str, expected: &str| path(&format!("$.l[?{term}].n"), expected);
    filter("(@.n =~ /^w.b/)", "[`web`]");
    filter("(@.n ~= 'b$')", "[`web`, `db`]");
    filter("(@.n in ['db', 'it\\'s'])", "[`db`, `it's`]");
    filter("('y' in @.t)", "[`web`]");
    filter("@.p > 80||@.n == \"web\" && @.p < 0", "[`db`]");
    filter("(@.p * 2 - 10 == 1.5e+2)", "[`web`]");
    filter("(@.p != 80)", "[`db`, `it's`]");
    filter("(@.t[*] == 'y')", "[`web`]");
    filter("@.o", "[`it's`]");
    filter("!@.p", "[`it's`]");
    filter("!(@.p == 80) && @.t empty true", "[`db`]");
    filter("(@.p exists false)", "[`it's`]");
    filter("(@.p == Nothing)", "[`it's`]");
    filter("length(@.t) == 2 && count(@.*) == 3", "[`web`]");
    filter("match(@.n, 'b') || search(@.n, 'd')", "[`db`]");
    filter("value(@.p) == $.l[0].p", "[`web`]");
    for wrong in ["$[", "$.", "a-b", "l[?(@.n =~ /(/)]", "l[?nope(@)]", "l['a"] {
        check_error(&call(wrong), "not a JSONPath");
    }
    check_error(
        &call(&format!("l[?{}", "(".repeat(900))),
        "fewer nested brackets",
    );
    let deep = format!("{}{}", "[".repeat(100), "]".repeat(100));
    check_error(
        &format!("json_path(`{deep}`, `{}`)", "..*".repeat(9)),
        "visits more than",
    );
}
