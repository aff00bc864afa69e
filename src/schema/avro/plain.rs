//! Where the JSON for people differs from Avro's: an optional value names no branch, and decimals and
//! times are written out. A value beyond the range of its notation stays as Avro has it.

use indexmap::IndexMap;
use jiff::Timestamp;
use num_bigint::{BigInt, Sign};

use super::types::{Kind, Type, TypeId};
use crate::decimal::Decimal;
use crate::document::Json;

const DAY_NANOS: i128 = 86_400_000_000_000;
/// The longest decimal that is written out, and the digits that fit it.
const DECIMAL_BYTES_MAX: usize = 64;
const SCALE_MAX: usize = 153;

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
                ("decimal", Kind::Bytes | Kind::Fixed(..=DECIMAL_BYTES_MAX)) => {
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

    /// A plain decimal or time in Avro's notation. Neither is ever rounded.
    pub fn avro_value(&self, kind: &Kind, value: &Json) -> Option<Json> {
        match (self, value) {
            (Self::Time(time), Json::String(text)) => {
                Some(Json::Number(time.count(text)?.to_string()))
            }
            (Self::Time(_), _) => Some(value.clone()),
            (&Self::Decimal { scale }, Json::Number(text) | Json::String(text)) => {
                let number = Decimal::parse(text)?.scaled(scale)?;
                let mut bytes = number.to_signed_bytes_le();
                if let Kind::Fixed(size) = *kind
                    && size > bytes.len()
                {
                    bytes.resize(size, if number.sign() == Sign::Minus { 0xff } else { 0 });
                }
                let letters = bytes.iter().rev().copied().map(char::from);
                (bytes.len() <= DECIMAL_BYTES_MAX).then(|| Json::String(letters.collect()))
            }
            _ => None,
        }
    }

    pub fn description(&self) -> String {
        match self {
            Self::Decimal { scale } => format!("decimal of this size with up to {scale} places"),
            Self::Time(time) => format!("time like {:?}", time.text(1).unwrap_or_default()),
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
        let nanos = time.as_nanosecond();
        (nanos % self.unit_nanos == 0).then_some(nanos / self.unit_nanos)
    }
}

pub fn decimal_text(bytes: &[u8], scale: usize) -> Option<String> {
    if !(1..=DECIMAL_BYTES_MAX).contains(&bytes.len()) {
        return None;
    }
    let number = BigInt::from_signed_bytes_be(bytes);
    let sign = if number.sign() == Sign::Minus { "-" } else { "" };
    let mut text = format!("{sign}{:0width$}", number.magnitude(), width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Some(text)
}
