//! Compares a field with a number, a time or a text. Numbers are exact, however many digits they have.

use std::cmp::Ordering;
use std::ops::Range;

use crate::PageError;
use crate::page::PageResult;
use crate::text::{parse_period_ms, parse_time_ms};
use ottla_base::common::quoted;
use ottla_schema::Decimal;

/// A longer text is neither a number nor a time.
const SCALAR_BYTES_MAX: usize = 1000;

#[derive(Clone, Copy, PartialEq)]
pub enum Operator {
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

impl Operator {
    /// The operator with which `text` begins, and the rest.
    pub fn split(text: &str) -> Option<(Self, &str)> {
        let signs = [
            ("==", Self::Equal),
            ("!=", Self::Unequal),
            ("<>", Self::Unequal),
            ("<=", Self::AtMost),
            (">=", Self::AtLeast),
            ("=", Self::Equal),
            ("<", Self::Less),
            (">", Self::Greater),
        ];
        signs.into_iter().find_map(|(sign, operator)| Some((operator, text.strip_prefix(sign)?)))
    }
}

enum Operand {
    Number(Decimal),
    Time(Range<i64>),
    Text(String),
}

pub struct Comparison {
    operator: Operator,
    operand: Operand,
}

impl Comparison {
    pub fn with_text(operator: Operator, text: &str) -> Self {
        Self { operator, operand: Operand::Text(text.to_owned()) }
    }

    /// Takes a time, or a value that was typed without quotes.
    pub fn parse(operator: Operator, word: &str) -> PageResult<Self> {
        let is_equality = matches!(operator, Operator::Equal | Operator::Unequal);
        let operand = if let Some(number) = Decimal::parse(word) {
            Operand::Number(number)
        } else if let Some(period) = parse_period_ms(word) {
            Operand::Time(period)
        } else if is_equality {
            Operand::Text(word.to_owned())
        } else {
            return Err(PageError::invalid(format!(
                "{} is neither a number nor a time. To compare it as text, put it in quotes.",
                quoted(word)
            )));
        };
        Ok(Self { operator, operand })
    }

    /// A value of another kind than the operand is only unequal to it.
    pub fn accepts(&self, value: &str) -> bool {
        let scalar = Some(value).filter(|it| it.len() <= SCALAR_BYTES_MAX);
        let ordering = match &self.operand {
            Operand::Time(period) => scalar.and_then(|it| compare_time(it, period)),
            Operand::Number(number) => scalar.and_then(Decimal::parse).map(|it| it.cmp(number)),
            Operand::Text(text) => Some(capitals(value).cmp(capitals(text))),
        };
        match self.operator {
            Operator::Equal => ordering.is_some_and(Ordering::is_eq),
            Operator::Unequal => ordering.is_none_or(Ordering::is_ne),
            Operator::Less => ordering.is_some_and(Ordering::is_lt),
            Operator::AtMost => ordering.is_some_and(Ordering::is_le),
            Operator::Greater => ordering.is_some_and(Ordering::is_gt),
            Operator::AtLeast => ordering.is_some_and(Ordering::is_ge),
        }
    }

    /// An object or an array as a whole is compared only with null.
    pub fn accepts_container(&self) -> bool {
        self.operator == Operator::Unequal && !self.accepts_null()
    }

    /// Null equals the word `null`, and is neither less nor greater than anything.
    pub fn accepts_null(&self) -> bool {
        matches!(self.operator, Operator::Equal | Operator::Unequal) && self.accepts("null")
    }
}

/// A time within the period is equal to it.
fn compare_time(value: &str, period: &Range<i64>) -> Option<Ordering> {
    let time_ms = epoch_time_ms(value).or_else(|| parse_time_ms(value))?;
    Some(if period.contains(&time_ms) { Ordering::Equal } else { time_ms.cmp(&period.start) })
}

/// From 2001 to 2286, the count of digits tells seconds from milli-, micro- and nanoseconds.
fn epoch_time_ms(value: &str) -> Option<i64> {
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    let digits = [whole, fraction, "000"].concat();
    if !matches!(whole.len(), 10 | 13 | 16 | 19) || !digits.bytes().all(|it| it.is_ascii_digit()) {
        return None;
    }
    digits[..13].parse().ok()
}

fn capitals(text: &str) -> impl Iterator<Item = char> {
    text.chars().flat_map(char::to_uppercase)
}
