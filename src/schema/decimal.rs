//! The exact value of a number in JSON.

use num_bigint::{BigInt, BigUint, Sign};

/// Jackson has the same limit.
pub const NUMBER_BYTES_MAX: usize = 1000;

/// `digits` times ten to the `exponent`. Equal numbers have equal fields.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Decimal {
    sign: Sign,
    /// Without zeros at either end.
    digits: String,
    exponent: i64,
}

impl Decimal {
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > NUMBER_BYTES_MAX {
            return None;
        }
        let sign = if text.starts_with('-') { Sign::Minus } else { Sign::Plus };
        let text = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let exponent = exponent + whole.len() as i64 - digits.trim_end_matches('0').len() as i64;
        Some(match digits.trim_matches('0') {
            "" => Self { sign: Sign::NoSign, digits: String::new(), exponent: 0 },
            digits => Self { sign, digits: digits.to_owned(), exponent },
        })
    }

    /// The number with its point moved right by `places`, if that is an integer and not too long.
    pub fn scaled(&self, places: usize) -> Option<BigInt> {
        let zeros = usize::try_from(self.exponent + places as i64).ok()?;
        (zeros <= NUMBER_BYTES_MAX).then(|| BigInt::from_biguint(self.sign, self.with_zeros(zeros)))
    }

    fn with_zeros(&self, zeros: usize) -> BigUint {
        self.digits.parse::<BigUint>().unwrap_or_default() * BigUint::from(10_u8).pow(zeros as u32)
    }
}

/// Takes `1.0` and `1e3` too, and never rounds.
pub fn integer<N: TryFrom<i128>>(text: &str) -> Option<N> {
    let exact = || i128::try_from(Decimal::parse(text)?.scaled(0)?).ok();
    text.parse().ok().or_else(exact)?.try_into().ok()
}
