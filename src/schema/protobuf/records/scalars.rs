//! Numbers, enums, strings and bytes: their JSON, and their bits in a payload.

use std::borrow::Cow;

use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use prost::encoding::WireType;

use super::layout::{Content, Layout, Slot};
use super::well_known::NULL_ENUM;
use crate::decimal::{Decimal, integer};
use crate::document::Json;
use crate::protobuf::scanner;
use crate::protobuf::tree::Scalar;
use crate::protobuf::wire::Output;
use crate::record::{double, float};

impl Content {
    pub fn wire_type(self) -> WireType {
        use Scalar::{Bytes, Double, Fixed32, Fixed64, Float, Sfixed32, Sfixed64, String};
        match self {
            Self::Scalar(Float | Fixed32 | Sfixed32) => WireType::ThirtyTwoBit,
            Self::Scalar(Double | Fixed64 | Sfixed64) => WireType::SixtyFourBit,
            Self::Scalar(String | Bytes) | Self::Message(_) => WireType::LengthDelimited,
            Self::Scalar(_) | Self::Enum(_) => WireType::Varint,
            Self::Group(_) => WireType::StartGroup,
        }
    }

    pub fn is_number(self) -> bool {
        !matches!(self.wire_type(), WireType::LengthDelimited | WireType::StartGroup)
    }

    /// The integer that readers make of these bits.
    pub fn integer(self, bits: u64) -> i128 {
        let unzigzag = |bits: u64| i128::from(bits >> 1) ^ -i128::from(bits & 1);
        match self {
            Self::Scalar(Scalar::Bool) => (bits != 0).into(),
            Self::Scalar(Scalar::Int32 | Scalar::Sfixed32) | Self::Enum(_) => (bits as i32).into(),
            Self::Scalar(Scalar::Int64 | Scalar::Sfixed64) => (bits as i64).into(),
            Self::Scalar(Scalar::Uint32 | Scalar::Fixed32) => (bits as u32).into(),
            Self::Scalar(Scalar::Sint32) => unzigzag((bits as u32).into()),
            Self::Scalar(Scalar::Sint64) => unzigzag(bits),
            _ => bits.into(),
        }
    }

    /// The bits of an integer that is in the type's range.
    pub fn bits(self, integer: i128) -> Option<u64> {
        let bits = match self {
            Self::Scalar(Scalar::Sint32 | Scalar::Sint64) => {
                ((integer << 1) ^ (integer >> 127)) as u64
            }
            Self::Scalar(Scalar::Sfixed32) => (integer as u32).into(),
            _ => integer as u64,
        };
        (self.integer(bits) == integer).then_some(bits)
    }
}

/// The bits of a number, a boolean or a constant. A number may stand in quotes.
pub fn bits(layout: &Layout, content: Content, value: &Json) -> Option<u64> {
    match (content, value) {
        (Content::Scalar(Scalar::Bool), Json::Bool(it)) => Some(u64::from(*it)),
        (Content::Scalar(Scalar::Bool), _) => None,
        (Content::Scalar(Scalar::Double), _) => double(&unquoted(value)).map(f64::to_bits),
        (Content::Scalar(Scalar::Float), _) => Some(float(&unquoted(value))?.to_bits().into()),
        (Content::Enum(id), Json::Null) => (layout.enums[id].name == NULL_ENUM).then_some(0),
        (Content::Enum(id), Json::String(name)) => {
            content.bits(i128::from(*layout.enums[id].numbers.get(name)?))
        }
        (_, Json::Number(text) | Json::String(text)) => content.bits(integer(text)?),
        _ => None,
    }
}

fn unquoted(value: &Json) -> Cow<'_, Json> {
    let digits = value.string().filter(|text| Decimal::parse(text).is_some());
    digits.map_or(Cow::Borrowed(value), |digits| Cow::Owned(Json::Number(digits.to_owned())))
}

/// Takes both alphabets of base64, with or without padding.
pub fn bytes(value: &Json) -> Option<Vec<u8>> {
    let text = value.string()?.trim_end_matches('=');
    let config = NO_PAD.with_decode_allow_trailing_bits(true);
    [STANDARD, URL_SAFE].iter().find_map(|it| GeneralPurpose::new(it, config).decode(text).ok())
}

/// See [`Slot::default`]. `text` is the option as the schema spells it.
pub fn default(layout: &Layout, slot: &Slot, text: Option<&str>) -> Option<Output> {
    let mut output = Output::default();
    let value = match (slot.content, text) {
        (Content::Enum(id), None) => layout.enums[id].numbers.first()?.0.as_str().into(),
        (_, None) => return Some(output),
        (Content::Scalar(kind @ (Scalar::String | Scalar::Bytes)), Some(text)) => {
            let bytes = if kind == Scalar::Bytes { scanner::bytes(text) } else { text.into() };
            output.bytes(slot.number, bytes);
            return Some(output);
        }
        (Content::Enum(_), Some(name)) => name.into(),
        (_, Some(word @ ("true" | "false"))) => Json::Bool(word == "true"),
        (_, Some("nan" | "-nan")) => "NaN".into(),
        (_, Some(word)) => Json::String(match scanner::integer(word) {
            None | Some(0) if !word.contains(['x', 'X']) => word.replace("inf", "Infinity"),
            number => number?.to_string(),
        }),
    };
    output.number(slot.number, slot.content.wire_type(), bits(layout, slot.content, &value)?);
    Some(output)
}
