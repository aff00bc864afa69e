//! The wire encoding of each type in the schema table. The macros of [`super::dsl`] combine these
//! into the codecs of [`super::messages`] and [`super::records`].
//!
//! See "Protocol Primitive Types" in Kafka's protocol guide, and KIP-482 for compact lengths and
//! tagged fields.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use uuid::Uuid;

use super::StrBytes;
use super::schema::{Field, HasMessageSchema};
use super::text::decode_lossy;
use super::wire::{
    DecodeError, EncodeError, FieldError, MessageCodec, ResponseRecords, SecretBytes, WireOutput,
};
use ottla_base::common::varint::{self, VarintError};

/// The array length limit, as in Kafka 4.4.
pub const ARRAY_ELEMENTS_MAX: usize = 1_000_000;
/// The string length limit, which Kafka applies in every version.
pub const STRING_BYTES_MAX: usize = 32_767;
/// The limit on tagged fields per struct, as in Kafka 4.4.
pub const TAGGED_FIELDS_MAX: u32 = 10_000;

/// The message version being read or written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WireFormat {
    pub version: i16,
    /// Whether this version uses compact lengths and tagged fields.
    pub flexible: bool,
}

/// Has a function that gives the schema of each field of the struct `T`.
pub(crate) struct FieldsOf<T>(PhantomData<T>);

/// A value that can be read from and written to the wire.
pub(crate) trait WireValue: Sized {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError>;
    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError>;

    /// Reads a value that may be null in some version.
    fn read_nullable(bytes: &mut Bytes, format: WireFormat) -> Result<Option<Self>, DecodeError> {
        Self::read(bytes, format).map(Some)
    }

    /// Writes a value that may be null in some version.
    fn write_nullable<O: WireOutput>(
        value: Option<&Self>,
        out: &mut O,
        format: WireFormat,
    ) -> Result<(), EncodeError> {
        value.ok_or(EncodeError::Null { field: "", version: format.version })?.write(out, format)
    }

    fn is_null(&self) -> bool {
        false
    }
}

impl<T: WireValue> WireValue for Option<T> {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
        T::read_nullable(bytes, format)
    }

    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError> {
        T::write_nullable(self.as_ref(), out, format)
    }

    fn is_null(&self) -> bool {
        self.is_none()
    }
}

/// Reads the value of `field`, rejecting null if this version does not allow it.
#[inline]
pub(crate) fn read_field<T: WireValue>(
    bytes: &mut Bytes,
    format: WireFormat,
    field: &'static Field,
) -> Result<T, DecodeError> {
    let value = T::read(bytes, format).map_err(|error| error.in_field(field.name))?;
    if value.is_null() && !field.nullable.contains(format.version) {
        return Err(DecodeError::Field { field: field.name, error: FieldError::UnexpectedNull });
    }
    Ok(value)
}

/// Writes the value of `field`, rejecting null if this version does not allow it.
#[inline]
pub(crate) fn write_field<T: WireValue, O: WireOutput>(
    value: &T,
    out: &mut O,
    format: WireFormat,
    field: &'static Field,
) -> Result<(), EncodeError> {
    if value.is_null() && !field.nullable.contains(format.version) {
        return Err(EncodeError::Null { field: field.name, version: format.version });
    }
    value.write(out, format).map_err(|error| error.in_field(field.name))
}

/// Collects the tagged fields of a struct being written, omitting those with default values.
#[derive(Default)]
pub(crate) struct TaggedFieldWriter {
    /// The encoded fields in ascending tag order, as KIP-482 requires.
    fields: Vec<(u32, BytesMut)>,
}

impl TaggedFieldWriter {
    #[inline]
    pub fn write<T: WireValue + PartialEq>(
        &mut self,
        value: &T,
        default: T,
        format: WireFormat,
        field: &'static Field,
    ) -> Result<(), EncodeError> {
        if *value == default { Ok(()) } else { self.insert(value, format, field) }
    }

    fn insert<T: WireValue>(
        &mut self,
        value: &T,
        format: WireFormat,
        field: &'static Field,
    ) -> Result<(), EncodeError> {
        let Some(tag) = field.tag else { return Ok(()) };
        let mut body = BytesMut::new();
        write_field(value, &mut body, format, field)?;
        let index = self.fields.partition_point(|(other_tag, _)| *other_tag < tag);
        self.fields.insert(index, (tag, body));
        Ok(())
    }

    #[inline]
    pub fn finish<O: WireOutput>(self, out: &mut O) {
        if self.fields.is_empty() { out.buffer().put_u8(0) } else { self.write_fields(out) }
    }

    #[cold]
    fn write_fields<O: WireOutput>(self, out: &mut O) {
        varint::write_u64(out.buffer(), self.fields.len() as u64);
        for (tag, body) in self.fields {
            varint::write_u32(out.buffer(), tag);
            varint::write_u64(out.buffer(), body.len() as u64);
            out.buffer().extend_from_slice(&body);
        }
    }
}

/// Reads a nullable struct, which is preceded by a presence byte.
pub(crate) fn read_nullable_struct<T: WireValue>(
    bytes: &mut Bytes,
    format: WireFormat,
) -> Result<Option<T>, DecodeError> {
    if i8::read(bytes, format)? < 0 { Ok(None) } else { T::read(bytes, format).map(Some) }
}

/// Writes a nullable struct, preceded by a presence byte.
pub(crate) fn write_nullable_struct<T: WireValue, O: WireOutput>(
    value: Option<&T>,
    out: &mut O,
    format: WireFormat,
) -> Result<(), EncodeError> {
    let Some(value) = value else { return (-1_i8).write(out, format) };
    1_i8.write(out, format)?;
    value.write(out, format)
}

/// The codec of every top-level message and stored record.
impl<T: WireValue + HasMessageSchema> MessageCodec for T {
    fn decode(bytes: &mut Bytes, version: i16) -> Result<Self, DecodeError> {
        let message = &T::MESSAGE;
        if !message.versions.contains(version) {
            return Err(DecodeError::Version { message: message.schema.name, version });
        }
        T::read(bytes, WireFormat { version, flexible: message.flexible.contains(version) })
    }

    fn encode<O: WireOutput>(&self, out: &mut O, version: i16) -> Result<(), EncodeError> {
        let message = &T::MESSAGE;
        if !message.versions.contains(version) {
            return Err(EncodeError::Version { message: message.schema.name, version });
        }
        self.write(out, WireFormat { version, flexible: message.flexible.contains(version) })
    }
}

/// Calls `read` with the tag and bytes of each tagged field of a struct. The callback should ignore
/// unknown tags.
#[inline(always)]
pub(crate) fn read_tagged_fields(
    bytes: &mut Bytes,
    mut read: impl FnMut(u32, &mut Bytes) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    match read_varint(bytes)? {
        0 => Ok(()),
        count => read_each_tagged_field(bytes, count, &mut read),
    }
}

fn read_each_tagged_field(
    bytes: &mut Bytes,
    count: u32,
    read: &mut dyn FnMut(u32, &mut Bytes) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    if count > TAGGED_FIELDS_MAX {
        return Err(FieldError::TooManyTags.into());
    }
    for _ in 0..count {
        let tag = read_varint(bytes)?;
        let size = read_varint(bytes)? as usize;
        let mut value = take_bytes(bytes, size)?;
        read(tag, &mut value)?;
    }
    Ok(())
}

#[inline]
pub(crate) fn read_varint(bytes: &mut Bytes) -> Result<u32, FieldError> {
    let mut rest = &bytes[..];
    let value = varint::read_u32(&mut rest)?;
    let consumed = bytes.len() - rest.len();
    bytes.advance(consumed);
    Ok(value)
}

impl From<VarintError> for FieldError {
    fn from(error: VarintError) -> Self {
        match error {
            VarintError::Truncated => Self::Truncated,
            VarintError::TooLong => Self::VarintTooLong,
        }
    }
}

#[inline]
fn take_bytes(bytes: &mut Bytes, size: usize) -> Result<Bytes, FieldError> {
    if size > bytes.len() {
        return Err(FieldError::InvalidLength);
    }
    Ok(bytes.split_to(size))
}

macro_rules! fixed_size {
    ($($type:ty: $get:ident;)*) => {$(
        impl WireValue for $type {
            #[inline]
            fn read(bytes: &mut Bytes, _: WireFormat) -> Result<Self, DecodeError> {
                bytes.$get().map_err(|_| FieldError::Truncated.into())
            }

            fn write<O: WireOutput>(&self, out: &mut O, _: WireFormat) -> Result<(), EncodeError> {
                // Unlike `put_i32` and its like, this is inlined, and so calls no memcpy.
                out.buffer().extend_from_slice(&self.to_be_bytes());
                Ok(())
            }
        }
    )*};
}

fixed_size! {
    i8: try_get_i8;
    i16: try_get_i16;
    u16: try_get_u16;
    i32: try_get_i32;
    i64: try_get_i64;
    f64: try_get_f64;
}

impl WireValue for bool {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
        i8::read(bytes, format).map(|byte| byte != 0)
    }

    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError> {
        i8::from(*self).write(out, format)
    }
}

impl WireValue for Uuid {
    fn read(bytes: &mut Bytes, _: WireFormat) -> Result<Self, DecodeError> {
        let value = bytes.try_get_u128().map_err(|_| FieldError::Truncated)?;
        Ok(Self::from_u128(value))
    }

    fn write<O: WireOutput>(&self, out: &mut O, _: WireFormat) -> Result<(), EncodeError> {
        out.buffer().put_slice(self.as_bytes());
        Ok(())
    }
}

/// Reads an `int32` length, or in flexible versions a varint of the length plus one. Any negative
/// length means null and yields `None`.
#[inline]
pub(super) fn read_length(
    bytes: &mut Bytes,
    format: WireFormat,
) -> Result<Option<usize>, DecodeError> {
    if format.flexible {
        return Ok((read_varint(bytes)? as usize).checked_sub(1));
    }
    Ok(usize::try_from(i32::read(bytes, format)?).ok())
}

#[inline]
fn write_length<O: WireOutput>(
    length: Option<usize>,
    out: &mut O,
    format: WireFormat,
) -> Result<(), EncodeError> {
    if format.flexible {
        varint::write_u64(out.buffer(), length.map_or(0, |length| length as u64 + 1));
        return Ok(());
    }
    let length = match length {
        None => -1,
        Some(length) => {
            i32::try_from(length).map_err(|_| EncodeError::TooLong { field: "", length })?
        }
    };
    length.write(out, format)
}

impl WireValue for Bytes {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
        Self::read_nullable(bytes, format)?.ok_or(FieldError::UnexpectedNull.into())
    }

    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError> {
        Self::write_nullable(Some(self), out, format)
    }

    fn read_nullable(bytes: &mut Bytes, format: WireFormat) -> Result<Option<Self>, DecodeError> {
        let Some(length) = read_length(bytes, format)? else { return Ok(None) };
        Ok(Some(take_bytes(bytes, length)?))
    }

    fn write_nullable<O: WireOutput>(
        value: Option<&Self>,
        out: &mut O,
        format: WireFormat,
    ) -> Result<(), EncodeError> {
        write_length(value.map(Bytes::len), out, format)?;
        if let Some(bytes) = value.filter(|bytes| !bytes.is_empty()) {
            out.put_shared(bytes);
        }
        Ok(())
    }
}

impl WireValue for SecretBytes {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
        Bytes::read(bytes, format).map(Self)
    }

    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError> {
        self.0.write(out, format)
    }
}

impl WireValue for ResponseRecords {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
        Bytes::read(bytes, format).map(Self::InMemory)
    }

    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError> {
        Self::write_nullable(Some(self), out, format)
    }

    fn read_nullable(bytes: &mut Bytes, format: WireFormat) -> Result<Option<Self>, DecodeError> {
        Ok(Bytes::read_nullable(bytes, format)?.map(Self::InMemory))
    }

    fn write_nullable<O: WireOutput>(
        value: Option<&Self>,
        out: &mut O,
        format: WireFormat,
    ) -> Result<(), EncodeError> {
        match value {
            Some(Self::InFile(slice)) => {
                write_length(Some(slice.size_bytes), out, format)?;
                out.put_file(slice)
            }
            Some(Self::InMemory(bytes)) => Bytes::write_nullable(Some(bytes), out, format),
            None => Bytes::write_nullable(None, out, format),
        }
    }
}

/// Reads a string with an `int16` length, or in flexible versions a varint of the length plus one.
/// Invalid UTF-8 is replaced, as in Kafka.
fn read_string(bytes: &mut Bytes, format: WireFormat) -> Result<Option<StrBytes>, DecodeError> {
    let length = if format.flexible {
        (read_varint(bytes)? as usize).checked_sub(1)
    } else {
        usize::try_from(i16::read(bytes, format)?).ok()
    };
    let Some(length) = length else { return Ok(None) };
    if length > STRING_BYTES_MAX {
        return Err(FieldError::InvalidLength.into());
    }
    if length == 0 {
        return Ok(Some(StrBytes::default()));
    }
    let raw = bytes.get(..length).ok_or(FieldError::InvalidLength)?;
    let replaced = |_| StrBytes::from_string(decode_lossy(raw).into_owned());
    let text = StrBytes::from_utf8(bytes.slice(..length)).unwrap_or_else(replaced);
    bytes.advance(length);
    Ok(Some(text))
}

fn write_string<O: WireOutput>(
    text: Option<&str>,
    out: &mut O,
    format: WireFormat,
) -> Result<(), EncodeError> {
    let length = text.map(str::len);
    if let Some(length) = length.filter(|length| *length > STRING_BYTES_MAX) {
        return Err(EncodeError::TooLong { field: "", length });
    }
    if format.flexible {
        varint::write_u64(out.buffer(), length.map_or(0, |length| length as u64 + 1));
    } else {
        length.map_or(-1, |length| length as i16).write(out, format)?;
    }
    out.buffer().put_slice(text.unwrap_or_default().as_bytes());
    Ok(())
}

macro_rules! string {
    ($($type:ty: $from:expr;)*) => {$(
        impl WireValue for $type {
            fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
                Self::read_nullable(bytes, format)?.ok_or(FieldError::UnexpectedNull.into())
            }

            fn write<O: WireOutput>(
                &self,
                out: &mut O,
                format: WireFormat,
            ) -> Result<(), EncodeError> {
                write_string(Some(self), out, format)
            }

            fn read_nullable(
                bytes: &mut Bytes,
                format: WireFormat,
            ) -> Result<Option<Self>, DecodeError> {
                Ok(read_string(bytes, format)?.map($from))
            }

            fn write_nullable<O: WireOutput>(
                value: Option<&Self>,
                out: &mut O,
                format: WireFormat,
            ) -> Result<(), EncodeError> {
                write_string(value.map(|text| &**text), out, format)
            }
        }
    )*};
}

string! {
    StrBytes: std::convert::identity;
    Arc<str>: |text: StrBytes| Arc::from(text.as_str());
}

#[inline]
fn read_array_length(bytes: &mut Bytes, format: WireFormat) -> Result<Option<usize>, DecodeError> {
    let Some(length) = read_length(bytes, format)? else { return Ok(None) };
    if length > ARRAY_ELEMENTS_MAX {
        return Err(FieldError::TooManyElements.into());
    }
    // Every element takes at least one byte, so the input size bounds the array's allocation.
    if length > bytes.len() {
        return Err(FieldError::InvalidLength.into());
    }
    Ok(Some(length))
}

impl<T: WireValue> WireValue for Vec<T> {
    fn read(bytes: &mut Bytes, format: WireFormat) -> Result<Self, DecodeError> {
        Self::read_nullable(bytes, format)?.ok_or(FieldError::UnexpectedNull.into())
    }

    fn write<O: WireOutput>(&self, out: &mut O, format: WireFormat) -> Result<(), EncodeError> {
        Self::write_nullable(Some(self), out, format)
    }

    fn read_nullable(bytes: &mut Bytes, format: WireFormat) -> Result<Option<Self>, DecodeError> {
        let Some(length) = read_array_length(bytes, format)? else { return Ok(None) };
        let mut elements = Self::with_capacity(length);
        for _ in 0..length {
            elements.push(T::read(bytes, format)?);
        }
        Ok(Some(elements))
    }

    fn write_nullable<O: WireOutput>(
        value: Option<&Self>,
        out: &mut O,
        format: WireFormat,
    ) -> Result<(), EncodeError> {
        write_length(value.map(Vec::len), out, format)?;
        let Some(elements) = value else { return Ok(()) };
        for element in elements {
            element.write(out, format)?;
        }
        Ok(())
    }
}
