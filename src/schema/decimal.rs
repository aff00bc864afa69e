//! The exact value of a number in JSON.

use std::cmp::Ordering;
use std::fmt;

use num_bigint::{BigInt, BigUint, Sign};

use crate::Result;
use crate::limits::Budget;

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
    pub(crate) fn scaled(&self, places: usize) -> Option<BigInt> {
        let zeros = usize::try_from(self.exponent + places as i64).ok()?;
        (zeros <= NUMBER_BYTES_MAX).then(|| BigInt::from_biguint(self.sign, self.with_zeros(zeros)))
    }

    pub(crate) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    pub(crate) fn is_multiple_of(&self, divisor: &Self, budget: &mut Budget) -> Result<bool> {
        if self.sign == Sign::NoSign || divisor.sign == Sign::NoSign {
            return Ok(self.sign == Sign::NoSign);
        }
        budget.spend(self.digits.len() + 4 * divisor.digits.len())?;
        let Ok(zeros) = usize::try_from(self.exponent - divisor.exponent) else { return Ok(false) };
        // Zeros bring only twos and fives, of which the divisor has fewer than four for each digit.
        let zeros = zeros.min(4 * divisor.digits.len());
        Ok(self.with_zeros(zeros) % divisor.with_zeros(0) == BigUint::ZERO)
    }

    fn with_zeros(&self, zeros: usize) -> BigUint {
        self.digits.parse::<BigUint>().unwrap_or_default() * BigUint::from(10_u8).pow(zeros as u32)
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let first_place = |it: &Self| it.exponent + it.digits.len() as i64;
        let sizes = (first_place(self), &self.digits).cmp(&(first_place(other), &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign == Sign::Minus {
            sizes.reverse()
        } else {
            sizes
        })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        let sign = if self.sign == Sign::Minus { "-" } else { "" };
        write!(out, "{sign}{:0>1}e{}", self.digits, self.exponent)
    }
}

/// Takes `1.0` and `1e3` too, and never rounds.
pub fn integer<N: TryFrom<i128>>(text: &str) -> Option<N> {
    let exact = || i128::try_from(Decimal::parse(text)?.scaled(0)?).ok();
    text.parse().ok().or_else(exact)?.try_into().ok()
}
