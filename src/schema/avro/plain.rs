//! Where the JSON for people differs from Avro's: an optional value names no branch, and decimals and
//! times are written out. A value beyond the range of its notation stays as Avro has it.

use indexmap::IndexMap;
use jiff::Timestamp;

use super::types::{Kind, Type, TypeId};
use crate::document::Json;

const DAY_NANOS: i128 = 86_400_000_000_000;
/// The digits that fit 128 bits.
const SCALE_MAX: usize = 38;

#[derive(Clone, Copy, PartialEq)]
pub enum Notation {
    Avro,
    Plain,
}

/// The index of a union's only branch that is not null.
pub fn sole_branch(branches: &IndexMap<String, TypeId>) -> Option<usize> {
    let mut others = branches.keys().enumerate().filter(|(_, name)| *name != "null");
    others.next().filter(|_| others.next().is_none()).map(|(index, _)| index)
}

pub enum LogicalType {
    Decimal { scale: usize },
    Time(TimeType),
}

/// Every kind of time is a timestamp's text without a prefix and a suffix.
pub struct TimeType {
    unit_nanos: i128,
    prefix: &'static str,
    suffix: &'static str,
}

impl LogicalType {
    pub fn of(this: &Type) -> Option<Self> {
        let properties = &this.annotations.properties;
        let (unit_nanos, prefix, suffix) =
            match (properties.get("logicalType")?.string()?, &this.kind) {
                ("decimal", Kind::Bytes | Kind::Fixed(..=16)) => {
                    let scale = properties.get("scale").map_or(Some(0), Json::number)?;
                    return (scale <= SCALE_MAX).then_some(Self::Decimal { scale });
                }
                ("date", Kind::Int) => (DAY_NANOS, "", "T00:00:00Z"),
                ("time-millis", Kind::Int) => (1_000_000, "1970-01-01T", "Z"),
                ("time-micros", Kind::Long) => (1000, "1970-01-01T", "Z"),
                ("timestamp-millis", Kind::Long) => (1_000_000, "", ""),
                ("timestamp-micros", Kind::Long) => (1000, "", ""),
                ("timestamp-nanos", Kind::Long) => (1, "", ""),
                ("local-timestamp-millis", Kind::Long) => (1_000_000, "", "Z"),
                ("local-timestamp-micros", Kind::Long) => (1000, "", "Z"),
                ("local-timestamp-nanos", Kind::Long) => (1, "", "Z"),
                _ => return None,
            };
        Some(Self::Time(TimeType { unit_nanos, prefix, suffix }))
    }

    /// A plain decimal or time in Avro's notation. Decimals are never rounded.
    pub fn avro_value(&self, kind: &Kind, value: &Json) -> Option<Json> {
        match (self, value) {
            (Self::Time(time), Json::String(text)) => {
                Some(Json::Number(time.count(text)?.to_string()))
            }
            (Self::Time(_), _) => Some(value.clone()),
            (Self::Decimal { .. }, Json::String(bytes))
                if bytes.chars().count() > 16 && bytes.parse::<f64>().is_err() =>
            {
                Some(value.clone())
            }
            (&Self::Decimal { scale }, Json::Number(text) | Json::String(text)) => {
                // The zeros that are added below would make a number of a blank or a sign.
                text.parse::<f64>().ok()?;
                let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
                let fraction =
                    Some(fraction.trim_end_matches('0')).filter(|it| it.len() <= scale)?;
                let number: i128 = format!("{whole}{fraction:0<scale$}").parse().ok()?;
                let needed = (128 - number.max(!number).leading_zeros() as usize) / 8 + 1;
                let size = if let Kind::Fixed(size) = *kind { size.max(needed) } else { needed };
                Some(Json::String(
                    number.to_be_bytes()[16 - size..].iter().copied().map(char::from).collect(),
                ))
            }
            _ => None,
        }
    }

    pub fn description(&self) -> String {
        match self {
            Self::Decimal { scale } => format!("decimal of this size with up to {scale} places"),
            Self::Time(time) => format!("time like {:?}", time.text(0).unwrap_or_default()),
        }
    }
}

impl TimeType {
    pub fn text(&self, count: i64) -> Option<String> {
        let nanos = i128::from(count) * self.unit_nanos;
        let seconds = (nanos / 1_000_000_000).try_into().ok()?;
        let text = Timestamp::new(seconds, (nanos % 1_000_000_000) as i32).ok()?.to_string();
        Some(text.strip_prefix(self.prefix)?.strip_suffix(self.suffix)?.to_owned())
    }

    fn count(&self, text: &str) -> Option<i128> {
        let time: Timestamp = [self.prefix, text, self.suffix].concat().parse().ok()?;
        Some(time.as_nanosecond() / self.unit_nanos)
    }
}

pub fn decimal_text(bytes: &[u8], scale: usize) -> Option<String> {
    let (first, rest) = bytes.split_first().filter(|_| bytes.len() <= 16)?;
    let number =
        rest.iter().fold(i128::from(*first as i8), |sum, byte| (sum << 8) | i128::from(*byte));
    let sign = if number < 0 { "-" } else { "" };
    let mut text = format!("{sign}{:0width$}", number.unsigned_abs(), width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Some(text)
}
