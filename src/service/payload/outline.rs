//! Compares two values of a type that has `Serialize`, but no `PartialEq`.
//!
//! Their JSON would not do: it writes `Some(None)` and `Some(f64::NAN)` as `None`, and a `HashSet` in any order.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde::ser::{self, Serialize};
use serde_json::Error;

type Written = Result<(), Error>;

/// A digest of the values at each path, such as `lines[].cents`. The order of elements does not count.
#[derive(Default)]
pub(super) struct Outline {
    digests: BTreeMap<String, u64>,
}

impl Outline {
    pub(super) fn of(value: &impl Serialize) -> Result<Self, Error> {
        let mut outline = Self::default();
        value.serialize(Place { outline: &mut outline, path: String::new(), is_in_some: false, key: String::new() })?;
        Ok(outline)
    }

    /// The paths at which the two differ.
    pub(super) fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        let paths = self.digests.keys().chain(other.digests.keys());
        paths.map(String::as_str).filter(move |path| !self.agrees_at(path, other))
    }

    pub(super) fn agrees_at(&self, path: &str, other: &Self) -> bool {
        self.digests.get(path) == other.digests.get(path)
    }
}

/// Adds the value at one path to an outline.
struct Place<'o> {
    outline: &'o mut Outline,
    path: String,
    /// Whether this value is directly inside a `Some`.
    is_in_some: bool,
    /// In a map, the key whose value is next.
    key: String,
}

impl Place<'_> {
    fn note(&mut self, kind: &str, value: impl Hash) {
        let mut hasher = DefaultHasher::new();
        (kind, value).hash(&mut hasher);
        let digest = self.outline.digests.entry(self.path.clone()).or_default();
        *digest = digest.wrapping_add(hasher.finish());
    }

    fn at(&mut self, path: String) -> Place<'_> {
        Place { outline: self.outline, path, is_in_some: false, key: String::new() }
    }

    fn member(&mut self, name: &str) -> Place<'_> {
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) };
        self.at(path)
    }

    fn element(&mut self) -> Place<'_> {
        let path = format!("{}[]", self.path);
        self.at(path)
    }

    fn opened(mut self, kind: &str, variant: &str) -> Self {
        self.note(kind, variant);
        self
    }
}

/// Implements the methods for single values. Each is noted as the expression behind its arrow.
macro_rules! scalars {
    ($($method:ident($value:ident: $type:ty) => $noted:expr;)+) => {$(
        fn $method(mut self, $value: $type) -> Written {
            self.note(stringify!($type), $noted);
            Ok(())
        }
    )+};
}

impl ser::Serializer for Place<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_bool(value: bool) => value;
        serialize_i8(value: i8) => value;
        serialize_i16(value: i16) => value;
        serialize_i32(value: i32) => value;
        serialize_i64(value: i64) => value;
        serialize_i128(value: i128) => value;
        serialize_u8(value: u8) => value;
        serialize_u16(value: u16) => value;
        serialize_u32(value: u32) => value;
        serialize_u64(value: u64) => value;
        serialize_u128(value: u128) => value;
        serialize_f32(value: f32) => value.to_bits();
        serialize_f64(value: f64) => value.to_bits();
        serialize_char(value: char) => value;
        serialize_str(value: &str) => value;
        serialize_bytes(value: &[u8]) => value;
    }

    fn serialize_none(mut self) -> Written {
        self.note("none", self.is_in_some);
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        value.serialize(Self { is_in_some: true, ..self })
    }

    /// `Some(Value::Null)` arrives as `None`, which says the same.
    fn serialize_unit(self) -> Written {
        Self { is_in_some: false, ..self }.serialize_none()
    }

    fn serialize_unit_struct(mut self, name: &'static str) -> Written {
        self.note("unit", name);
        Ok(())
    }

    fn serialize_unit_variant(mut self, _: &'static str, _: u32, variant: &'static str) -> Written {
        self.note("variant", variant);
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T>(mut self, _: &'static str, _: u32, variant: &'static str, value: &T) -> Written
    where
        T: Serialize + ?Sized,
    {
        value.serialize(self.member(variant))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self.opened("array", ""))
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self.opened("array", ""))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self.opened("array", ""))
    }

    fn serialize_tuple_variant(self, _: &'static str, _: u32, variant: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self.opened("array", variant))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, Error> {
        Ok(self.opened("object", ""))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self.opened("object", ""))
    }

    fn serialize_struct_variant(self, _: &'static str, _: u32, variant: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self.opened("object", variant))
    }
}

/// Implements a trait for the parts of an array or a struct. Each part goes to the place behind the arrow.
macro_rules! parts {
    ($($trait:ident::$method:ident($($name:ident)?) => $place:ident;)+) => {$(
        impl ser::$trait for Place<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Written {
                value.serialize(self.$place($($name)?))
            }

            fn end(self) -> Written {
                Ok(())
            }
        }
    )+};
}

parts! {
    SerializeSeq::serialize_element() => element;
    SerializeTuple::serialize_element() => element;
    SerializeTupleStruct::serialize_field() => element;
    SerializeTupleVariant::serialize_field() => element;
    SerializeStruct::serialize_field(name) => member;
    SerializeStructVariant::serialize_field(name) => member;
}

impl ser::SerializeMap for Place<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        serde_json::to_string(key)?.trim_matches('"').clone_into(&mut self.key);
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        let key = std::mem::take(&mut self.key);
        value.serialize(self.member(&key))
    }

    fn end(self) -> Written {
        Ok(())
    }
}
