//! The settings of a server that are numbers or switches, in seconds and bytes.

use super::session::Session;
use crate::database::link::Part;

/// The present `statement_timeout` is that of this query.
const QUERY: &str = "SELECT name, CASE name WHEN 'statement_timeout' THEN reset_val ELSE setting END, unit \
    FROM pg_settings WHERE vartype IN ('bool', 'integer', 'real')";

pub(super) async fn read(session: &mut Session<'_>, server: &str) -> anyhow::Result<Part> {
    let mut part = Part::new();
    let reading = session.each_row(QUERY, |row| {
        let text = |column| row.try_get(column).map(Option::unwrap_or_default);
        // Some hosted servers have settings whose text does not fit their type.
        if let Some((suffix, value)) = in_base_unit(text(1)?, text(2)?) {
            let name = format!("pg_settings_{}{suffix}", text(0)?.replace(['.', '-'], "_"));
            let help = ("gauge", "A setting of the server.");
            part.page
                .put((&name, ""), help, &[("server", server)], value);
        }
        part.check()
    });
    reading.await?;
    Ok(part)
}

/// Returns the suffix of a setting's metric, and its value.
fn in_base_unit(setting: &str, unit: &str) -> Option<(&'static str, f64)> {
    let value = match setting {
        "on" => 1.0,
        "off" => 0.0,
        number => number.parse().ok()?,
    };
    // A unit may be a multiple, such as `8kB`.
    let (count, unit) = unit.split_at(unit.bytes().take_while(u8::is_ascii_digit).count());
    let scaled = value * count.parse().unwrap_or(1.0);
    let (suffix, scaled) = match unit {
        "" => ("", scaled),
        "us" => ("_seconds", scaled / 1e6),
        "ms" => ("_seconds", scaled / 1e3),
        "s" => ("_seconds", scaled),
        "min" => ("_seconds", scaled * 60.0),
        "h" => ("_seconds", scaled * 3600.0),
        "d" => ("_seconds", scaled * 86_400.0),
        bytes => {
            let mut units = ["B", "kB", "MB", "GB", "TB"].into_iter();
            let power = units.position(|unit| unit == bytes)?;
            ("_bytes", scaled * (1_u64 << (10 * power)) as f64)
        }
    };
    // The value -1 turns a setting off.
    Some((suffix, if value == -1.0 { value } else { scaled }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_in_seconds_and_bytes() {
        for (setting, unit, expected) in [
            ("on", "", Some(("", 1.0))),
            ("0.5", "", Some(("", 0.5))),
            ("200", "ms", Some(("_seconds", 0.2))),
            ("2", "min", Some(("_seconds", 120.0))),
            ("16", "8kB", Some(("_bytes", 131_072.0))),
            ("-1", "MB", Some(("_bytes", -1.0))),
            ("1", "furlong", None),
            ("many", "", None),
        ] {
            assert_eq!(in_base_unit(setting, unit), expected, "{setting} {unit}");
        }
    }
}
