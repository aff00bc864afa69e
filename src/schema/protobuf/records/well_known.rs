//! Google's messages whose JSON is no plain object.

use std::ops::RangeInclusive;

use prost_types::{Duration, Timestamp};

use super::layout::{Content, MessageType};
use crate::protobuf::tree::Scalar;

pub const NULL_ENUM: &str = "google.protobuf.NullValue";
/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

/// How a message looks in JSON.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Form {
    #[default]
    Object,
    Any,
    Time(Time),
    FieldMask,
    /// The value of its only field.
    Wrapper,
    /// The value of the field that is set. There is one for each type of JSON.
    Value,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Time {
    Timestamp,
    Duration,
}

/// A schema may define these names itself, so the fields that a form relies on are checked.
pub fn form(message: &MessageType) -> Form {
    let slots = &message.slots;
    let has = |scalars: &[Scalar]| {
        slots.iter().map(|it| it.content).eq(scalars.iter().copied().map(Content::Scalar))
    };
    match message.name.strip_prefix("google.protobuf.").unwrap_or("") {
        "Any" if has(&[Scalar::String, Scalar::Bytes]) => Form::Any,
        "Timestamp" if has(&[Scalar::Int64, Scalar::Int32]) => Form::Time(Time::Timestamp),
        "Duration" if has(&[Scalar::Int64, Scalar::Int32]) => Form::Time(Time::Duration),
        "FieldMask" if has(&[Scalar::String]) => Form::FieldMask,
        "Value" if slots.len() == 6 => Form::Value,
        "Struct" | "ListValue" | "BoolValue" | "StringValue" | "BytesValue" | "FloatValue"
        | "DoubleValue" | "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value"
            if slots.len() == 1 =>
        {
            Form::Wrapper
        }
        _ => Form::Object,
    }
}

impl Time {
    /// The text of seconds and nanoseconds that are in range.
    pub fn text(self, [seconds, nanos]: [i64; 2]) -> Option<String> {
        let have_one_sign = seconds.signum() * nanos.signum() >= 0;
        let nanos = i32::try_from(nanos).ok().filter(|it| it.unsigned_abs() < 1_000_000_000)?;
        match self {
            Self::Timestamp => (TIMESTAMP_SECONDS.contains(&seconds) && nanos >= 0)
                .then(|| Timestamp { seconds, nanos }.to_string()),
            Self::Duration => (seconds.unsigned_abs() <= DURATION_SECONDS_MAX && have_one_sign)
                .then(|| Duration { seconds, nanos }.to_string()),
        }
    }

    pub fn parse(self, text: &str) -> Option<[i64; 2]> {
        // prost would guess a missing zone, and cut off a tenth place.
        let fraction = text.split_once('.').map_or("", |parts| parts.1);
        if !text.is_ascii() || fraction.bytes().take_while(u8::is_ascii_digit).count() > 9 {
            return None;
        }
        let parts = match self {
            Self::Timestamp => {
                text.split_once('T').filter(|parts| parts.1.contains(['Z', '+', '-']))?;
                text.parse().map(|it: Timestamp| [it.seconds, it.nanos.into()]).ok()?
            }
            Self::Duration => {
                text.parse().map(|it: Duration| [it.seconds, it.nanos.into()]).ok()?
            }
        };
        self.text(parts).map(|_| parts)
    }
}

pub fn camel_case(name: &str) -> impl Iterator<Item = char> {
    let earlier = [' '].into_iter().chain(name.chars());
    let letters = name.chars().zip(earlier).filter(|(letter, _)| *letter != '_');
    letters.map(|(it, before)| if before == '_' { it.to_ascii_uppercase() } else { it })
}

pub fn snake_case(letters: impl Iterator<Item = char>) -> impl Iterator<Item = char> {
    letters
        .flat_map(|it| [it.is_ascii_uppercase().then_some('_'), Some(it.to_ascii_lowercase())])
        .flatten()
}

/// Whether a path of a field mask comes back from camel case, and needs no escape.
pub fn is_regular_path(path: &str) -> bool {
    !path.is_empty()
        && path.bytes().all(|it| it.is_ascii_alphanumeric() || b"._*".contains(&it))
        && snake_case(camel_case(path)).eq(path.chars())
}
