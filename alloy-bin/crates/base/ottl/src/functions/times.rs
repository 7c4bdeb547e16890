//! Functions of times and durations.

use alloy_go_compat::duration::parse_signed_duration;
use alloy_go_compat::time::strptime::{self, check_format};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::call::{Function, Parameter, Wants, function, may, need};
use crate::time::Time;
use crate::value::Value;

const TIME: &[Parameter] = &[need("time", Wants::Time)];
const DURATION: &[Parameter] = &[need("duration", Wants::Duration)];
const SECOND: i64 = 1_000_000_000;

pub(super) const ALL: &[Function] = &[
    function("Now", &[], |_, _| {
        let now = crate::time::now();
        Ok(Value::Time(Time {
            at: now,
            offset: TimeZone::system().to_offset(now),
        }))
    }),
    Function {
        check: |call| {
            check_format(call.constant_text(1).unwrap_or_default())?;
            if !matches!(call.constant_text(3), None | Some("en" | "en-US" | "en-GB")) {
                return Err("times are read in English; leave the locale out".to_owned());
            }
            zone(call.constant_text(2), "").map(drop)
        },
        ..function(
            "Time",
            &[
                need("time", Wants::Text),
                need("format", Wants::ConstantText),
                may("location", Wants::ConstantText),
                may("locale", Wants::ConstantText),
            ],
            |call, scene| {
                let text = call.text(0, scene)?;
                let format = call.constant_text(1).unwrap_or_default();
                Ok(Value::Time(Time::parse(
                    format,
                    &text,
                    &zone(call.constant_text(2), format)?,
                )?))
            },
        )
    },
    Function {
        check: |call| check_format(call.constant_text(1).unwrap_or_default()),
        ..function(
            "FormatTime",
            &[
                need("time", Wants::Time),
                need("format", Wants::ConstantText),
            ],
            |call, scene| {
                let time = call.time(0, scene)?;
                Ok(Value::text(strptime::format(
                    call.constant_text(1).unwrap_or_default(),
                    time.at,
                    time.offset,
                )?))
            },
        )
    },
    function(
        "TruncateTime",
        &[need("time", Wants::Time), need("duration", Wants::Duration)],
        |call, scene| {
            let (time, step) = (call.time(0, scene)?, call.duration(1, scene)?);
            if step <= 0 {
                return Ok(Value::Time(time));
            }
            // Multiples are counted from the beginning of the year 1, as in Go.
            let since_year_one = time.at.as_nanosecond() + 62_135_596_800 * i128::from(SECOND);
            let rest = since_year_one.rem_euclid(step.into()) as i64;
            Ok(Value::Time(time.plus(-rest)?))
        },
    ),
    function(
        "Unix",
        &[need("seconds", Wants::Int), may("nanoseconds", Wants::Int)],
        |call, scene| {
            let seconds = call.int(0, scene)?;
            let nanos = if call.has(1) { call.int(1, scene)? } else { 0 };
            let at = Timestamp::from_nanosecond(
                i128::from(seconds) * i128::from(SECOND) + i128::from(nanos),
            );
            let at = at.map_err(|_| "the time is out of range")?;
            Ok(Value::Time(Time {
                at,
                offset: TimeZone::system().to_offset(at),
            }))
        },
    ),
    function("UnixSeconds", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.at.as_second()))
    }),
    function("UnixMilli", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.at.as_millisecond()))
    }),
    function("UnixMicro", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.at.as_microsecond()))
    }),
    function("UnixNano", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.nanos()))
    }),
    function("Year", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.local().year().into()))
    }),
    function("Month", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.local().month().into()))
    }),
    function("Day", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.local().day().into()))
    }),
    function("Weekday", TIME, |call, scene| {
        let day = call.time(0, scene)?.local().date().weekday();
        Ok(Value::Int(day.to_sunday_zero_offset().into()))
    }),
    function("Hour", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.local().hour().into()))
    }),
    function("Minute", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.local().minute().into()))
    }),
    function("Second", TIME, |call, scene| {
        Ok(Value::Int(call.time(0, scene)?.local().second().into()))
    }),
    function("Nanosecond", TIME, |call, scene| {
        Ok(Value::Int(
            call.time(0, scene)?.local().subsec_nanosecond().into(),
        ))
    }),
    function(
        "Duration",
        &[need("duration", Wants::Text)],
        |call, scene| {
            let text = call.text(0, scene)?;
            let nanos = parse_signed_duration(&text).ok_or_else(|| {
                format!("{text:?} is not a duration such as \"1h30m\" or \"250ms\"")
            })?;
            Ok(Value::Duration(nanos))
        },
    ),
    function("Hours", DURATION, |call, scene| {
        Ok(Value::Double(
            call.duration(0, scene)? as f64 / (3600 * SECOND) as f64,
        ))
    }),
    function("Minutes", DURATION, |call, scene| {
        Ok(Value::Double(
            call.duration(0, scene)? as f64 / (60 * SECOND) as f64,
        ))
    }),
    function("Seconds", DURATION, |call, scene| {
        Ok(Value::Double(
            call.duration(0, scene)? as f64 / SECOND as f64,
        ))
    }),
    function("Milliseconds", DURATION, |call, scene| {
        Ok(Value::Int(call.duration(0, scene)? / 1_000_000))
    }),
    function("Microseconds", DURATION, |call, scene| {
        Ok(Value::Int(call.duration(0, scene)? / 1_000))
    }),
    function("Nanoseconds", DURATION, |call, scene| {
        Ok(Value::Int(call.duration(0, scene)?))
    }),
];

/// Returns the time zone of texts that name none: that of the argument, UTC if the format ends with `Z`,
/// or that of the machine.
fn zone(location: Option<&str>, format: &str) -> Result<TimeZone, String> {
    match location {
        Some(name) if !name.is_empty() => TimeZone::get(name)
            .map_err(|_| format!("{name:?} is no time zone such as \"Europe/Berlin\"")),
        _ if format.ends_with('Z') && !format.ends_with("%Z") => Ok(TimeZone::UTC),
        _ => Ok(TimeZone::system()),
    }
}
