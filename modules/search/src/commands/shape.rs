//! [`Shape`]: a small nested reply, which is built before it is written.

use ferrokit_module::{Protocol, Reply};

use crate::value::format_number;

pub(super) fn has_maps(reply: &Reply) -> bool {
    reply.protocol() == Protocol::Resp3
}

pub(super) enum Shape {
    Integer(u64),
    Double(f64),
    Text(Vec<u8>),
    List(Vec<Shape>),
    Map(Vec<(&'static str, Shape)>),
    /// A list as the value of a map. RESP2 has its items directly in the array of the map.
    Siblings(Vec<Shape>),
}

impl Shape {
    pub(super) fn texts(texts: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        Self::List(texts.into_iter().map(|text| Self::Text(text.as_ref().to_vec())).collect())
    }

    /// The number of elements that it is in RESP2.
    fn width(&self) -> usize {
        if let Self::Siblings(items) = self { items.len() } else { 1 }
    }

    pub(super) fn write(&self, reply: &mut Reply) {
        match self {
            Self::Integer(number) => reply.integer(number.cast_signed()),
            Self::Double(number) => reply.printed_double(&format_number(*number)),
            Self::Text(text) => reply.bulk(text),
            Self::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Self::Siblings(items) => {
                if has_maps(reply) {
                    reply.array(items.len());
                }
                items.iter().for_each(|item| item.write(reply));
            }
            Self::Map(pairs) => {
                if has_maps(reply) {
                    reply.map(pairs.len());
                } else {
                    reply.array(pairs.iter().map(|(_, value)| 1 + value.width()).sum());
                }
                for (name, value) in pairs {
                    reply.status(name);
                    value.write(reply);
                }
            }
        }
    }
}

impl From<&str> for Shape {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<u64> for Shape {
    fn from(number: u64) -> Self {
        Self::Integer(number)
    }
}

impl From<usize> for Shape {
    fn from(number: usize) -> Self {
        Self::Integer(number.min(i64::MAX as usize) as u64)
    }
}

impl From<f64> for Shape {
    fn from(number: f64) -> Self {
        Self::Double(number)
    }
}
