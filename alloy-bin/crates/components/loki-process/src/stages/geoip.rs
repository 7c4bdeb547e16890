//! `stage.geoip`: looks an address up in a database of MaxMind's format.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use serde_json::Value as Document;

use super::Json;
use super::json_node::Node;
use super::line::{Line, Value};
use alloy_go_compat::network::parse_ip;

/// A database in memory.
pub type GeoDatabase = maxminddb::Reader<Vec<u8>>;

/// The stage's arguments, and the database, which is set before the first line.
pub struct GeoIp {
    /// The path of the database.
    pub path: String,
    /// The database. Without one, the stage does nothing.
    pub database: OnceLock<Arc<GeoDatabase>>,
    source: String,
    kind: GeoKind,
    lookups: Option<Json>,
}

/// The values that are extracted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GeoKind {
    /// Those of a city.
    City,
    /// Those of a country.
    Country,
    /// Those of an autonomous system.
    Asn,
    /// Only those of `custom_lookups`.
    Custom,
}

/// The names of the extracted values, each with its path in a record. `-` is the last element.
type Places = &'static [(&'static str, &'static [&'static str])];

const COUNTRY: Places = &[
    ("geoip_country_name", &["country", "names", "en"]),
    ("geoip_country_code", &["country", "iso_code"]),
    ("geoip_continent_name", &["continent", "names", "en"]),
    ("geoip_continent_code", &["continent", "code"]),
];
const CITY: Places = &[
    ("geoip_city_name", &["city", "names", "en"]),
    ("geoip_postal_code", &["postal", "code"]),
    ("geoip_timezone", &["location", "time_zone"]),
    ("geoip_location_latitude", &["location", "latitude"]),
    ("geoip_location_longitude", &["location", "longitude"]),
    (
        "geoip_subdivision_name",
        &["subdivisions", "-", "names", "en"],
    ),
    ("geoip_subdivision_code", &["subdivisions", "-", "iso_code"]),
];
const ASN: Places = &[
    (
        "geoip_autonomous_system_number",
        &["autonomous_system_number"],
    ),
    (
        "geoip_autonomous_system_organization",
        &["autonomous_system_organization"],
    ),
];

impl GeoIp {
    /// Creates the stage. `lookups` are JMESPath expressions by the names of their values. The error
    /// is human-readable.
    pub fn new(
        path: String,
        source: String,
        kind: GeoKind,
        lookups: BTreeMap<String, String>,
    ) -> Result<Self, String> {
        if path.is_empty() || source.is_empty() {
            return Err("db and source must not be empty".to_owned());
        }
        if kind == GeoKind::Custom && lookups.is_empty() {
            return Err("db_type or custom_lookups must be set".to_owned());
        }
        let lookups = if lookups.is_empty() {
            None
        } else {
            Some(Json::new(lookups, None, false)?)
        };
        Ok(GeoIp {
            path,
            database: OnceLock::new(),
            source,
            kind,
            lookups,
        })
    }

    /// Returns true if the database has the address.
    pub(super) fn apply<'p>(&'p self, line: &mut Line<'p>) -> bool {
        let address = line
            .extracted
            .text(&self.source)
            .and_then(|text| parse_ip(text.trim()));
        let Some(record) = address.and_then(|address| self.record(address)) else {
            return false;
        };
        let places: &[Places] = match self.kind {
            GeoKind::City => &[COUNTRY, CITY],
            GeoKind::Country => &[COUNTRY],
            GeoKind::Asn => &[ASN],
            GeoKind::Custom => &[],
        };
        for (name, path) in places.iter().copied().flatten() {
            let value = match find(&record, path) {
                Some(Document::String(text)) if !text.is_empty() => Value::copy(text),
                Some(Document::Number(number)) => match number.as_i64() {
                    Some(number) => Value::Integer(number.into()),
                    None => Value::Number(number.as_f64().unwrap_or_default()),
                },
                _ => continue,
            };
            line.extracted.set(*name, value);
        }
        if let Some(lookups) = &self.lookups {
            lookups.extract(&Node::of(&record), &Bytes::new(), line);
        }
        true
    }

    fn record(&self, address: IpAddr) -> Option<Document> {
        self.database.get()?.lookup(address).ok()?.decode().ok()?
    }
}

fn find<'d>(record: &'d Document, path: &[&str]) -> Option<&'d Document> {
    path.iter().try_fold(record, |value, name| match *name {
        "-" => value.as_array()?.last(),
        name => value.get(name),
    })
}

#[cfg(test)]
mod tests;
