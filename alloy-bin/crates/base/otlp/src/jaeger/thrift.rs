//! Reads the encodings binary and compact of Apache Thrift into values.
//!
//! Source: <https://github.com/apache/thrift/tree/master/doc/specs>.

use super::JaegerError;

/// The largest nesting. Jaeger's messages have six levels.
const DEPTH_MAX: usize = 16;

/// The largest number of values in a message. Each takes 32 bytes of memory, and a span has at least ten.
pub(super) const VALUES_MAX: usize = 2_000_000;

/// The error for a message with more values than the reader allows.
pub(super) const TOO_MANY: &str = "it has too many values";

/// An encoding of Thrift.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThriftProtocol {
    /// Numbers have their full length.
    Binary,
    /// Small numbers take one byte.
    Compact,
}

/// A value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value<'b> {
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(&'b [u8]),
    List(Vec<Value<'b>>),
    /// The fields by their number.
    Struct(Vec<(i16, Value<'b>)>),
    /// A map, which no message here has.
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Stop,
    Bool(Option<bool>),
    Byte,
    Double,
    I16,
    I32,
    I64,
    Bytes,
    Struct,
    Map,
    List,
}

type Result<T> = std::result::Result<T, JaegerError>;

const SHORT: JaegerError = JaegerError::Thrift("it ends too early");

/// Reads values from bytes.
pub(super) struct Reader<'b> {
    protocol: ThriftProtocol,
    rest: &'b [u8],
    values: usize,
    values_max: usize,
}

impl<'b> Reader<'b> {
    pub(super) fn new(protocol: ThriftProtocol, message: &'b [u8], values_max: usize) -> Self {
        Reader {
            protocol,
            rest: message,
            values: 0,
            values_max,
        }
    }

    fn take(&mut self, count: usize) -> Result<&'b [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(SHORT)?;
        self.rest = rest;
        Ok(taken)
    }

    fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("it has this length"))
    }

    fn varint(&mut self) -> Result<u64> {
        let mut value = 0;
        for shift in (0..70).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f)
                .checked_shl(shift)
                .unwrap_or_default();
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(JaegerError::Thrift("a number is too long"))
    }

    fn zigzag(&mut self) -> Result<i64> {
        let value = self.varint()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    fn length(&mut self) -> Result<usize> {
        let length = match self.protocol {
            ThriftProtocol::Binary => u32::from_be_bytes(self.array()?) as usize,
            ThriftProtocol::Compact => usize::try_from(self.varint()?).unwrap_or(usize::MAX),
        };
        // Each member takes at least one byte, so a length alone uses no memory.
        if length <= self.rest.len() {
            Ok(length)
        } else {
            Err(SHORT)
        }
    }

    fn kind(&self, number: u8) -> Result<Kind> {
        let kind = match (self.protocol, number) {
            (_, 0) => Kind::Stop,
            (ThriftProtocol::Binary, 2) => Kind::Bool(None),
            (ThriftProtocol::Compact, 1) => Kind::Bool(Some(true)),
            (ThriftProtocol::Compact, 2) => Kind::Bool(Some(false)),
            (_, 3) => Kind::Byte,
            (ThriftProtocol::Binary, 4) | (ThriftProtocol::Compact, 7) => Kind::Double,
            (ThriftProtocol::Binary, 6) | (ThriftProtocol::Compact, 4) => Kind::I16,
            (ThriftProtocol::Binary, 8) | (ThriftProtocol::Compact, 5) => Kind::I32,
            (ThriftProtocol::Binary, 10) | (ThriftProtocol::Compact, 6) => Kind::I64,
            (ThriftProtocol::Binary, 11) | (ThriftProtocol::Compact, 8) => Kind::Bytes,
            (_, 12) => Kind::Struct,
            (ThriftProtocol::Binary, 13) | (ThriftProtocol::Compact, 11) => Kind::Map,
            (ThriftProtocol::Binary, 14 | 15) | (ThriftProtocol::Compact, 9 | 10) => Kind::List,
            _ => return Err(JaegerError::Thrift("a type is unknown")),
        };
        Ok(kind)
    }

    fn integer(&mut self, kind: Kind) -> Result<i64> {
        Ok(match (self.protocol, kind) {
            (_, Kind::Byte) => i64::from(self.byte()? as i8),
            (ThriftProtocol::Compact, _) => self.zigzag()?,
            (ThriftProtocol::Binary, Kind::I16) => i16::from_be_bytes(self.array()?).into(),
            (ThriftProtocol::Binary, Kind::I32) => i32::from_be_bytes(self.array()?).into(),
            (ThriftProtocol::Binary, _) => i64::from_be_bytes(self.array()?),
        })
    }

    fn value(&mut self, kind: Kind, depth: usize) -> Result<Value<'b>> {
        if depth == 0 {
            return Err(JaegerError::Thrift("it is nested too deeply"));
        }
        self.values += 1;
        if self.values > self.values_max {
            return Err(JaegerError::Thrift(TOO_MANY));
        }
        Ok(match kind {
            Kind::Bool(Some(value)) => Value::Bool(value),
            Kind::Bool(None) => Value::Bool(self.byte()? == 1),
            Kind::Byte | Kind::I16 | Kind::I32 | Kind::I64 => Value::Int(self.integer(kind)?),
            Kind::Double if self.protocol == ThriftProtocol::Binary => {
                Value::Double(f64::from_be_bytes(self.array()?))
            }
            Kind::Double => Value::Double(f64::from_le_bytes(self.array()?)),
            Kind::Bytes => {
                let length = self.length()?;
                Value::Bytes(self.take(length)?)
            }
            Kind::Struct => self.structure(depth)?,
            Kind::Map => self.map(depth)?,
            Kind::List => self.list(depth)?,
            Kind::Stop => return Err(JaegerError::Thrift("a value has no type")),
        })
    }

    /// Reads the fields of a struct.
    pub(super) fn fields(&mut self) -> Result<Value<'b>> {
        self.structure(DEPTH_MAX)
    }

    fn structure(&mut self, depth: usize) -> Result<Value<'b>> {
        let mut fields = Vec::new();
        let mut number = 0_i16;
        loop {
            let head = self.byte()?;
            let kind = match self.protocol {
                ThriftProtocol::Binary => self.kind(head)?,
                ThriftProtocol::Compact => self.kind(head & 0x0f)?,
            };
            if kind == Kind::Stop {
                return Ok(Value::Struct(fields));
            }
            number = match (self.protocol, head >> 4) {
                (ThriftProtocol::Binary, _) => i16::from_be_bytes(self.array()?),
                (ThriftProtocol::Compact, 0) => self.zigzag()? as i16,
                (ThriftProtocol::Compact, step) => number.wrapping_add(step.into()),
            };
            fields.push((number, self.value(kind, depth - 1)?));
        }
    }

    /// Reads a list or a set. A truth value in a list has a byte of its own.
    fn list(&mut self, depth: usize) -> Result<Value<'b>> {
        let head = self.byte()?;
        let (kind, count) = match self.protocol {
            ThriftProtocol::Binary => (self.kind(head)?, self.length()?),
            ThriftProtocol::Compact if head >> 4 == 15 => (self.kind(head & 0x0f)?, self.length()?),
            ThriftProtocol::Compact => (self.kind(head & 0x0f)?, usize::from(head >> 4)),
        };
        let kind = if let Kind::Bool(_) = kind {
            Kind::Bool(None)
        } else {
            kind
        };
        (0..count)
            .map(|_| self.value(kind, depth - 1))
            .collect::<Result<_>>()
            .map(Value::List)
    }

    fn map(&mut self, depth: usize) -> Result<Value<'b>> {
        let (kinds, count) = match self.protocol {
            ThriftProtocol::Binary => ([self.byte()?, self.byte()?], self.length()?),
            ThriftProtocol::Compact => match self.length()? {
                0 => return Ok(Value::Other),
                count => {
                    let kinds = self.byte()?;
                    ([kinds >> 4, kinds & 0x0f], count)
                }
            },
        };
        for _ in 0..count {
            for kind in kinds {
                let kind = self.kind(kind)?;
                self.value(
                    if let Kind::Bool(_) = kind {
                        Kind::Bool(None)
                    } else {
                        kind
                    },
                    depth - 1,
                )?;
            }
        }
        Ok(Value::Other)
    }

    /// Reads the start of a call, and returns the name of the method.
    pub(super) fn call(&mut self) -> Result<&'b [u8]> {
        let name = match self.protocol {
            ThriftProtocol::Compact => {
                if self.byte()? != 0x82 {
                    return Err(JaegerError::Thrift(
                        "it does not begin like a call in the compact protocol",
                    ));
                }
                // The version and the type of the message, and its number.
                self.byte()?;
                self.varint()?;
                let length = self.length()?;
                self.take(length)?
            }
            ThriftProtocol::Binary => {
                let first = i32::from_be_bytes(self.array()?);
                // In the older form, the length of the name comes first, and the type behind the name.
                let length = if first < 0 {
                    self.length()?
                } else {
                    first as usize
                };
                let name = self.take(length)?;
                if first >= 0 {
                    self.byte()?;
                }
                self.array::<4>()?;
                name
            }
        };
        Ok(name)
    }
}
