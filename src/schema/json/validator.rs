//! Checks a record against the [`Rules`] of its schema.
//!
//! The crates boon and jsonschema round numbers to doubles, unless a feature of serde_json changes
//! JSON in the whole binary, and neither counts its steps.

use std::collections::HashSet;

use num_bigint::BigUint;

use super::keywords::Kind;
use super::patterns::Patterns;
use super::rules::{Assertion, Properties, Rule, Rules, decimal, identity};
use crate::document::Json;
use crate::limits::{Budget, deeper, excerpt};
use crate::{Result, SchemaError};

const SUBSCHEMA_STEPS: usize = 8;

pub fn check(rules: &Rules, patterns: &mut Patterns, record: &Json) -> Result<()> {
    let mut validator = Validator { rules, patterns, scope: Vec::new(), budget: Budget::default() };
    let Misfit { path, reason } = match validator.apply(0, record) {
        Ok(_) => return Ok(()),
        Err(Stop::Failure(error)) => return Err(error),
        Err(Stop::Misfit(misfit)) => misfit,
    };
    let mut place = String::from("#");
    let mut value = record;
    for index in path.into_iter().rev() {
        let key = value.members().and_then(|members| members.get_index(index));
        place.push('/');
        place += &key.map_or_else(|| index.to_string(), |(key, _)| excerpt(key));
        value = value.children().nth(index).unwrap_or(value);
    }
    let reason = match reason {
        Reason::Broken(title) => title.to_owned(),
        Reason::Missing(name) => format!("the property {} is missing", excerpt(name)),
    };
    let place = excerpt(&place);
    Err(SchemaError::new(format!("the record does not fit the schema at {place}: {reason}")))
}

enum Stop<'a> {
    Misfit(Misfit<'a>),
    /// There is no verdict, so neither `not` nor another branch can make up for it.
    Failure(SchemaError),
}

struct Misfit<'a> {
    /// The positions of the children that lead to it, the innermost first.
    path: Vec<usize>,
    reason: Reason<'a>,
}

enum Reason<'a> {
    Broken(&'a str),
    Missing(&'a str),
}

impl From<SchemaError> for Stop<'_> {
    fn from(error: SchemaError) -> Self {
        Self::Failure(error)
    }
}

/// A bit for each child of a value that a subschema was applied to.
type Evaluated = BigUint;
type Verdict<'a> = Result<Evaluated, Stop<'a>>;

const FIT: Verdict = Ok(Evaluated::ZERO);

fn misfit(reason: Reason) -> Verdict {
    Err(Stop::Misfit(Misfit { path: Vec::new(), reason }))
}

struct Validator<'a> {
    rules: &'a Rules,
    patterns: &'a mut Patterns,
    /// The resources of the subschemas that are being applied, the outermost first.
    scope: Vec<usize>,
    budget: Budget,
}

impl<'a> Validator<'a> {
    fn apply(&mut self, subschema: usize, value: &Json) -> Verdict<'a> {
        deeper(self.scope.len())?;
        let subschema = &self.rules.subschemas[subschema];
        self.budget.spend(SUBSCHEMA_STEPS + subschema.rules.len())?;
        self.scope.push(subschema.resource);
        let verdict = self.apply_rules(&subschema.rules, value);
        self.scope.pop();
        verdict
    }

    fn apply_rules(&mut self, rules: &'a [Rule], value: &Json) -> Verdict<'a> {
        let mut evaluated = Evaluated::ZERO;
        for rule in rules {
            evaluated |= match rule {
                Rule::Assertion(assertion, title) => self.assertion(assertion, title, value),
                Rule::Required { names, trigger } => {
                    self.required(names, trigger.as_deref(), value)
                }
                Rule::AllOf(branches) => self.all_of(branches, value),
                Rule::AnyOf(branches) => self.some_of(branches, usize::MAX, value),
                Rule::OneOf(branches) => self.some_of(branches, 1, value),
                Rule::Not(subschema) => self.not(*subschema, value),
                Rule::Condition { test, then, otherwise } => {
                    self.condition(*test, [*then, *otherwise], value)
                }
                Rule::Dependent { key, subschema } => self.dependent(key, *subschema, value),
                Rule::DynamicReference { anchor, fallback } => {
                    self.dynamic_reference(anchor, *fallback, value)
                }
                Rule::Properties(properties) => self.properties(properties, value),
                Rule::PropertyNames(subschema) => self.property_names(*subschema, value),
                Rule::Items { prefix, rest } => {
                    self.children(Kind::Array, value, |at| prefix.get(at).copied().or(*rest))
                }
                Rule::Contains { subschema, min, max } => {
                    self.contains(*subschema, [*min, *max], value)
                }
                Rule::Unevaluated(kind, subschema) => self
                    .children(*kind, value, |at| (!evaluated.bit(at as u64)).then_some(*subschema)),
            }?;
        }
        Ok(evaluated)
    }

    /// For a subschema that need not fit.
    fn attempt(&mut self, subschema: usize, value: &Json) -> Result<Result<Evaluated, Misfit<'a>>> {
        match self.apply(subschema, value) {
            Ok(evaluated) => Ok(Ok(evaluated)),
            Err(Stop::Misfit(misfit)) => Ok(Err(misfit)),
            Err(Stop::Failure(error)) => Err(error),
        }
    }

    fn all_of(&mut self, branches: &[usize], value: &Json) -> Verdict<'a> {
        let mut evaluated = Evaluated::ZERO;
        for branch in branches {
            evaluated |= self.apply(*branch, value)?;
        }
        Ok(evaluated)
    }

    /// If none fits, the branch that came furthest gives the reason.
    fn some_of(&mut self, branches: &[usize], count_max: usize, value: &Json) -> Verdict<'a> {
        let needs_all = self.rules.has_unevaluated || count_max < branches.len();
        let mut evaluated = Evaluated::ZERO;
        let mut count = 0;
        let mut furthest = Misfit { path: Vec::new(), reason: Reason::Broken("no branch fits") };
        for branch in branches {
            match self.attempt(*branch, value)? {
                Ok(_) if !needs_all => return FIT,
                Ok(_) if count == count_max => {
                    return misfit(Reason::Broken("several branches of oneOf fit"));
                }
                Ok(more) => {
                    evaluated |= more;
                    count += 1;
                }
                Err(misfit) if misfit.path.len() >= furthest.path.len() => furthest = misfit,
                Err(_) => {}
            }
        }
        if count > 0 { Ok(evaluated) } else { Err(Stop::Misfit(furthest)) }
    }

    fn not(&mut self, subschema: usize, value: &Json) -> Verdict<'a> {
        match self.attempt(subschema, value)? {
            Ok(_) => misfit(Reason::Broken("it is what the keyword not forbids")),
            Err(_) => FIT,
        }
    }

    fn condition(
        &mut self,
        test: usize,
        [then, otherwise]: [Option<usize>; 2],
        value: &Json,
    ) -> Verdict<'a> {
        let tested = self.attempt(test, value)?;
        let branch = if tested.is_ok() { then } else { otherwise };
        Ok(tested.unwrap_or_default() | self.all_of(branch.as_slice(), value)?)
    }

    fn dependent(&mut self, key: &str, subschema: usize, value: &Json) -> Verdict<'a> {
        if self.has(value, key)? { self.apply(subschema, value) } else { FIT }
    }

    fn dynamic_reference(&mut self, anchor: &str, fallback: usize, value: &Json) -> Verdict<'a> {
        self.budget.spend(anchor.len() + self.scope.len())?;
        let by_resource = &self.rules.dynamic_anchors[anchor];
        let outermost = self.scope.iter().find_map(|resource| by_resource.get(resource));
        self.apply(*outermost.unwrap_or(&fallback), value)
    }

    fn child(&mut self, subschema: usize, at: usize, child: &Json) -> Verdict<'a> {
        let mut verdict = self.apply(subschema, child);
        if let Err(Stop::Misfit(misfit)) = &mut verdict {
            misfit.path.push(at);
        }
        verdict
    }

    fn children(
        &mut self,
        kind: Kind,
        value: &Json,
        subschema_at: impl Fn(usize) -> Option<usize>,
    ) -> Verdict<'a> {
        let mut evaluated = Evaluated::ZERO;
        if kind != Kind::of_value(value) {
            return FIT;
        }
        for (at, child) in value.children().enumerate() {
            self.budget.spend(1)?;
            if let Some(subschema) = subschema_at(at) {
                self.child(subschema, at, child)?;
                evaluated.set_bit(at as u64, self.rules.has_unevaluated);
            }
        }
        Ok(evaluated)
    }

    fn properties(&mut self, properties: &Properties, value: &Json) -> Verdict<'a> {
        let mut evaluated = Evaluated::ZERO;
        for (at, (key, child)) in value.members().into_iter().flatten().enumerate() {
            for subschema in self.subschemas_of_key(properties, key)? {
                self.child(subschema, at, child)?;
                evaluated.set_bit(at as u64, self.rules.has_unevaluated);
            }
        }
        Ok(evaluated)
    }

    fn subschemas_of_key(&mut self, properties: &Properties, key: &str) -> Result<Vec<usize>> {
        self.budget.spend_on(key)?;
        let mut subschemas = Vec::from_iter(properties.declared.get(key).copied());
        for (pattern, subschema) in &properties.patterns {
            if self.patterns.matches(pattern, key, &mut self.budget)? {
                subschemas.push(*subschema);
            }
        }
        if subschemas.is_empty() {
            subschemas.extend(properties.additional);
        }
        Ok(subschemas)
    }

    fn property_names(&mut self, subschema: usize, value: &Json) -> Verdict<'a> {
        for (at, (key, _)) in value.members().into_iter().flatten().enumerate() {
            self.budget.spend_on(key)?;
            self.child(subschema, at, &key.as_str().into())?;
        }
        FIT
    }

    fn contains(&mut self, subschema: usize, [min, max]: [usize; 2], value: &Json) -> Verdict<'a> {
        let Some(items) = value.items() else { return FIT };
        let mut evaluated = Evaluated::ZERO;
        for (item, at) in items.iter().zip(0..) {
            evaluated.set_bit(at, self.attempt(subschema, item)?.is_ok());
        }
        match evaluated.count_ones() as usize {
            count if count < min => misfit(Reason::Broken("too few items fit contains")),
            count if count > max => misfit(Reason::Broken("too many items fit contains")),
            _ => Ok(evaluated),
        }
    }

    fn has(&mut self, value: &Json, key: &str) -> Result<bool> {
        self.budget.spend_on(key)?;
        Ok(value.get(key).is_some())
    }

    fn assertion(&mut self, assertion: &Assertion, title: &'a str, value: &Json) -> Verdict<'a> {
        if self.holds(assertion, value)? { FIT } else { misfit(Reason::Broken(title)) }
    }

    fn required(
        &mut self,
        names: &'a [String],
        trigger: Option<&str>,
        value: &Json,
    ) -> Verdict<'a> {
        let applies = trigger.map_or(Ok(value.members().is_some()), |key| self.has(value, key))?;
        for name in names.iter().take_while(|_| applies) {
            if !self.has(value, name)? {
                return misfit(Reason::Missing(name));
            }
        }
        FIT
    }

    fn holds(&mut self, assertion: &Assertion, value: &Json) -> Result<bool> {
        let budget = &mut self.budget;
        if let Json::Number(text) | Json::String(text) = value {
            budget.spend_on(text)?;
        }
        Ok(match (assertion, value) {
            (Assertion::Never, _) => false,
            (Assertion::Type { kinds, takes_fractions: false }, Json::Number(text)) => {
                kinds.contains(&Kind::Number) && decimal(text)?.is_integer()
            }
            (Assertion::Type { kinds, .. }, _) => kinds.contains(&Kind::of_value(value)),
            (Assertion::Values(allowed), _) => allowed.contains(&identity(value, budget)?),
            (Assertion::Bound { kind, limit, allows }, _) if *kind == Kind::of_value(value) => {
                allows(decimal(&measure(value))?.cmp(limit))
            }
            (Assertion::MultipleOf(divisor), Json::Number(text)) => {
                decimal(text)?.is_multiple_of(divisor, budget)?
            }
            (Assertion::Pattern(pattern), Json::String(text)) => {
                self.patterns.matches(pattern, text, budget)?
            }
            (Assertion::Format(format), Json::String(text)) => {
                self.rules.formats.allows(*format, text, budget)?
            }
            (Assertion::UniqueItems, Json::Array(items)) => {
                let identities = items.iter().map(|item| identity(item, budget));
                identities.collect::<Result<HashSet<_>>>()?.len() == items.len()
            }
            _ => true,
        })
    }
}

/// The number that a bound is about.
fn measure(value: &Json) -> String {
    match value {
        Json::Number(text) => text.clone(),
        Json::String(text) => text.chars().count().to_string(),
        Json::Object(members) => members.len().to_string(),
        _ => value.items().unwrap_or_default().len().to_string(),
    }
}
