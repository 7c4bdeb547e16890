//! Reads the encodings binary and compact of Apache Thrift into values, within limits.
//!
//! Source: <https://github.com/apache/thrift/tree/master/doc/specs>.

use thrift::TConfiguration;
use thrift::protocol::{TBinaryInputProtocol, TCompactInputProtocol, TInputProtocol, TType};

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
pub(super) enum Value {
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(Vec<u8>),
    List(Vec<Value>),
    /// The fields by their number.
    Struct(Vec<(i16, Value)>),
    /// A map, which no message here has.
    Other,
}

type Result<T> = std::result::Result<T, JaegerError>;

/// Reads values from bytes.
pub(super) struct Reader<'b> {
    input: Box<dyn TInputProtocol + 'b>,
    values: usize,
    values_max: usize,
}

impl<'b> Reader<'b> {
    pub(super) fn new(protocol: ThriftProtocol, message: &'b [u8], values_max: usize) -> Self {
        // IMPORTANT: the crate reserves the stated length of a text before it reads the text.
        let limits = TConfiguration::builder()
            .max_string_size(Some(message.len()))
            .build()
            .expect("the other limits are the defaults");
        let input: Box<dyn TInputProtocol> = match protocol {
            // Some clients begin a call in the older form, which is not strict.
            ThriftProtocol::Binary => {
                Box::new(TBinaryInputProtocol::with_config(message, false, limits))
            }
            ThriftProtocol::Compact => {
                Box::new(TCompactInputProtocol::with_config(message, limits))
            }
        };
        Reader {
            input,
            values: 0,
            values_max,
        }
    }

    /// Reads the start of a call, and returns the name of the method.
    pub(super) fn call(&mut self) -> Result<String> {
        let call = self.input.read_message_begin();
        let call = call.map_err(|_| {
            JaegerError::Thrift("it does not begin like a call in the protocol of this port")
        })?;
        Ok(call.name)
    }

    /// Reads the fields of a struct.
    pub(super) fn fields(&mut self) -> Result<Value> {
        self.structure(DEPTH_MAX)
    }

    fn value(&mut self, kind: TType, depth: usize) -> Result<Value> {
        if depth == 0 {
            return Err(JaegerError::Thrift("it is nested too deeply"));
        }
        self.values += 1;
        if self.values > self.values_max {
            return Err(JaegerError::Thrift(TOO_MANY));
        }
        let input = &mut self.input;
        Ok(match kind {
            TType::Bool => Value::Bool(input.read_bool().map_err(refusal)?),
            TType::I08 => Value::Int(input.read_i8().map_err(refusal)?.into()),
            TType::I16 => Value::Int(input.read_i16().map_err(refusal)?.into()),
            TType::I32 => Value::Int(input.read_i32().map_err(refusal)?.into()),
            TType::I64 => Value::Int(input.read_i64().map_err(refusal)?),
            TType::Double => Value::Double(input.read_double().map_err(refusal)?),
            TType::String => Value::Bytes(input.read_bytes().map_err(refusal)?),
            TType::Struct => self.structure(depth)?,
            // Both encodings write a set like a list.
            TType::List | TType::Set => {
                let list = input.read_list_begin().map_err(refusal)?;
                let members = (0..list.size).map(|_| self.value(list.element_type, depth - 1));
                Value::List(members.collect::<Result<_>>()?)
            }
            TType::Map => {
                let map = input.read_map_begin().map_err(refusal)?;
                for _ in 0..map.size {
                    for kind in [map.key_type, map.value_type] {
                        self.value(kind.unwrap_or(TType::Stop), depth - 1)?;
                    }
                }
                Value::Other
            }
            _ => return Err(JaegerError::Thrift("a type is unknown")),
        })
    }

    fn structure(&mut self, depth: usize) -> Result<Value> {
        let mut fields = Vec::new();
        self.input.read_struct_begin().map_err(refusal)?;
        loop {
            let field = self.input.read_field_begin().map_err(refusal)?;
            if field.field_type == TType::Stop {
                self.input.read_struct_end().map_err(refusal)?;
                return Ok(Value::Struct(fields));
            }
            let value = self.value(field.field_type, depth - 1)?;
            fields.push((field.id.unwrap_or_default(), value));
        }
    }
}

fn refusal(error: thrift::Error) -> JaegerError {
    JaegerError::Thrift(match error {
        thrift::Error::Transport(_) => "it ends too early",
        _ => "a type, a length or a number is invalid",
    })
}
