//! [`Stored`]: one version of an object, as a store keeps it. The pods of a workload have most of their texts in common, so a
//! packed object has only those in which it differs from a template.

use std::sync::Arc;

use crate::Object;

/// The byte that ends each text of a packed object. UTF-8 never contains it.
pub(crate) const END: u8 = 0xff;
/// The byte that stands for the template's text at the same position. UTF-8 never contains it either.
const AS_TEMPLATE: u8 = 0xfe;

/// An object. Cheap to clone.
#[derive(PartialEq)]
pub(crate) enum Stored<T> {
    Whole(Arc<T>),
    Packed(Arc<Packed>),
}

pub(crate) struct Packed {
    template: Arc<[u8]>,
    own: Box<[u8]>,
}

impl<T: Object> Stored<T> {
    /// Packs the object if its kind allows that. It takes the template of a similar object if this saves a third.
    pub(crate) fn new<'a>(object: T, similar: impl Iterator<Item = &'a Self>) -> Self {
        let Some(bytes) = object.to_packed() else {
            return Stored::Whole(Arc::new(object));
        };
        let candidates = similar.filter_map(|other| match other {
            Stored::Whole(_) => None,
            Stored::Packed(other) => Some(Packed::new(&bytes, other.template.clone())),
        });
        let best = candidates.min_by_key(|packed| packed.own.len());
        let best = best.filter(|packed| packed.own.len() <= bytes.len() * 2 / 3);
        Stored::Packed(Arc::new(
            best.unwrap_or_else(|| Packed::new(&bytes, Arc::from(&*bytes))),
        ))
    }

    pub(crate) fn read(&self) -> Arc<T> {
        match self {
            Stored::Whole(object) => object.clone(),
            Stored::Packed(packed) => {
                Arc::new(T::from_packed(&packed.bytes()).expect("this type has written the bytes"))
            }
        }
    }
}

impl<T> Clone for Stored<T> {
    fn clone(&self) -> Self {
        match self {
            Stored::Whole(object) => Stored::Whole(object.clone()),
            Stored::Packed(packed) => Stored::Packed(packed.clone()),
        }
    }
}

impl Packed {
    fn new(mut bytes: &[u8], template: Arc<[u8]>) -> Self {
        let mut own = Vec::with_capacity(bytes.len());
        let mut usual = &*template;
        while !bytes.is_empty() {
            let text = take_text(&mut bytes);
            if text == take_text(&mut usual) {
                own.push(AS_TEMPLATE);
            } else {
                own.extend_from_slice(text);
            }
        }
        Packed {
            template,
            own: own.into(),
        }
    }

    fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.template.len() + self.own.len());
        let (mut own, mut template) = (&*self.own, &*self.template);
        while let Some((first, rest)) = own.split_first() {
            let usual = take_text(&mut template);
            if *first == AS_TEMPLATE {
                bytes.extend_from_slice(usual);
                own = rest;
            } else {
                bytes.extend_from_slice(take_text(&mut own));
            }
        }
        bytes
    }
}

impl PartialEq for Packed {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other) || self.bytes() == other.bytes()
    }
}

/// Returns the next text with its end, or nothing after the last one.
fn take_text<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let length = memchr::memchr(END, rest).map_or(rest.len(), |end| end + 1);
    let (text, behind) = rest.split_at(length);
    *rest = behind;
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_template_gives_the_same_bytes_and_a_similar_one_saves_memory() {
        let texts: [&[u8]; 4] = [
            b"",
            b"\xff\xff",
            b"a\xffimage\xff",
            b"b\xffimage\xff\xffmore\xff",
        ];
        for bytes in texts {
            for template in texts {
                assert_eq!(Packed::new(bytes, template.into()).bytes(), bytes);
            }
        }
        assert_eq!(*Packed::new(texts[2], texts[3].into()).own, *b"a\xff\xfe");
    }
}
