//! Whether one schema reads the data of another: the search through pairs of shapes.
//!
//! A pair is presumed to fit while it is being compared, which ends recursion, and also when it is
//! too deep for the stack and has to wait. A fault found in spite of that is certain. If a
//! presumption proves wrong, the pairs without faults are compared again.

use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;

use super::graph::Graph;
use super::keywords::Kind;
use super::patterns::Patterns;
use super::shapes::{Shape, ShapeId, Shapes, hash};
use super::{constraints, matching};
use crate::faults::{Faults, Pair, messages};
use crate::limits::Budget;
use crate::{Policy, Result};

const RECURSION_MAX: usize = 100;
const MARKED_PARTS_MAX: usize = 4;

pub fn incompatibilities(reader: &Graph, writer: &Graph, policy: Policy) -> Result<Vec<String>> {
    let mut shapes = Shapes::default();
    let root = Pair { reader: shapes.add(reader)?, writer: shapes.add(writer)? };
    let is_strict = policy == Policy::Strict;
    let mut comparison = Comparison { shapes: &shapes.all, is_strict, ..Comparison::default() };
    let root = comparison.behind_references(root);
    loop {
        comparison.waiting.push(root);
        while let Some(pair) = comparison.waiting.pop() {
            comparison.judge(pair)?;
        }
        let Comparison { faults, presumed, begun, .. } = &mut comparison;
        if faults.contains_key(&root) || !presumed.drain().any(|pair| faults.contains_key(&pair)) {
            return Ok(messages(faults, root));
        }
        begun.clear();
    }
}

#[derive(Default)]
pub struct Comparison<'a> {
    pub shapes: &'a [Shape<'a>],
    pub is_strict: bool,
    pub patterns: Patterns,
    pub budget: Budget,
    faults: HashMap<Pair, Faults>,
    begun: HashSet<Pair>,
    presumed: HashSet<Pair>,
    waiting: Vec<Pair>,
    depth: usize,
}

impl Comparison<'_> {
    /// Compares a pair that has to fit, and says whether it does.
    pub fn part(&mut self, path: &[&str], pair: Pair, faults: &mut Faults) -> Result<bool> {
        let fits = self.fits(pair)?;
        if !fits {
            faults.add_part(path, self.behind_references(pair));
        }
        Ok(fits)
    }

    fn fits(&mut self, pair: Pair) -> Result<bool> {
        self.judge(self.behind_references(pair))
    }

    /// Confluent follows one `$ref`. If that leads to another, it looks no further.
    fn behind_references(&self, pair: Pair) -> Pair {
        let target = |id: ShapeId| self.shapes[id].target("$ref").unwrap_or(id);
        Pair { reader: target(pair.reader), writer: target(pair.writer) }
    }

    fn judge(&mut self, pair: Pair) -> Result<bool> {
        self.budget.spend(8)?;
        if self.faults.contains_key(&pair) {
            return Ok(false);
        }
        if self.depth == RECURSION_MAX {
            self.waiting.push(pair);
        }
        if self.depth == RECURSION_MAX || !self.begun.insert(pair) {
            self.presumed.insert(pair);
            return Ok(true);
        }
        let mut faults = Faults::default();
        self.depth += 1;
        self.compare(pair, &mut faults)?;
        self.depth -= 1;
        self.budget.spend(faults.steps())?;
        let fits = faults.is_empty();
        if !fits {
            self.faults.insert(pair, faults);
        }
        Ok(fits)
    }

    fn compare(&mut self, pair: Pair, faults: &mut Faults) -> Result<()> {
        let (reader, writer) = (&self.shapes[pair.reader], &self.shapes[pair.writer]);
        if reader.kind.has_branches() && writer.kind.has_branches() {
            return self.branches(reader, writer, faults);
        }
        if reader.kind != writer.kind {
            return self.change_of_kind(pair, faults);
        }
        constraints::compare(reader, writer, faults, &mut self.budget)?;
        if let (Some(ours), Some(theirs)) = (reader.target("not"), writer.target("not"))
            && !self.fits(Pair { reader: theirs, writer: ours })?
        {
            faults.add(&["not"], "NOT_TYPE_EXTENDED", "excludes more than the writer's schema");
        }
        match reader.kind {
            Kind::Object => self.objects(reader, writer, faults),
            Kind::Array => self.arrays(reader, writer, faults),
            _ => Ok(()),
        }
    }

    fn change_of_kind(&mut self, pair: Pair, faults: &mut Faults) -> Result<()> {
        let (reader, writer) = (&self.shapes[pair.reader], &self.shapes[pair.writer]);
        // Kafka Connect writes a decimal as a number or as a string.
        let is_bytes =
            |it: &Shape| it.whole.and_then(|it| it.string_at("connect.type")) == Some("bytes");
        if reader.kind == Kind::Anything
            || writer.kind == Kind::Nothing
            || is_bytes(reader) && is_bytes(writer)
        {
            return Ok(());
        }
        // It is enough that one of the reader's choices fits, or one of the writer's demands.
        let has_choices = reader.kind != Kind::AllOf || reader.branches.len() == 1;
        let has_demands = writer.kind == Kind::AllOf || writer.branches.len() == 1;
        let choices = reader.branches.iter().take_while(|_| has_choices);
        let demands = writer.branches.iter().take_while(|_| has_demands);
        let choices = choices.map(|&reader| Pair { reader, ..pair });
        for candidate in choices.chain(demands.map(|&writer| Pair { writer, ..pair })) {
            if self.fits(candidate)? {
                return Ok(());
            }
        }
        faults.add(&[], "TYPE_CHANGED", &self.contrast(reader, writer));
        Ok(())
    }

    fn contrast(&self, reader: &Shape, writer: &Shape) -> String {
        let [ours, theirs] = [reader, writer].map(|shape| {
            let parts = shape.branches.iter().map(|id| self.shapes[*id].description());
            match shape.branches.len() {
                1..=5 => format!("{}({})", shape.description(), Vec::from_iter(parts).join(", ")),
                _ => shape.description(),
            }
        });
        constraints::contrast(&ours, &theirs)
    }

    /// What a branch is recognized by in another version: its text, the constants that tag it, its
    /// `$ref` or title, the names of its properties, and its kind.
    fn marks(&mut self, branches: &IndexMap<u64, ShapeId>) -> Result<Vec<[Option<u64>; 5]>> {
        let shapes = self.shapes;
        let parts = |id: ShapeId| {
            let shape = &shapes[shapes[id].target("$ref").unwrap_or(id)];
            shape.branches.iter().take(MARKED_PARTS_MAX).map(|id| &shapes[*id]).chain([shape])
        };
        let tag = |id| parts(id).find(|part| part.values.len() == 1).map(|part| part.values[0]);
        let mut marks = Vec::new();
        for (&digest, &id) in branches {
            let (mut tags, mut names) = (tag(id), None);
            for (name, property) in parts(id).flat_map(|part| part.targets("properties")) {
                self.budget.spend_on(name)?;
                *names.get_or_insert(0) ^= hash(name);
                if let Some(tag) = tag(property) {
                    *tags.get_or_insert(0) ^= hash((name, tag));
                }
            }
            let label =
                shapes[id].whole.and_then(|it| it.string_at("$ref").or(it.string_at("title")));
            self.budget.spend_on(label.unwrap_or_default())?;
            marks.push([Some(digest), tags, label.map(hash), names, Some(shapes[id].kind as u64)]);
        }
        Ok(marks)
    }

    fn branches(&mut self, reader: &Shape, writer: &Shape, faults: &mut Faults) -> Result<()> {
        let may_follow =
            match (writer.kind, writer.branches.len(), reader.kind, reader.branches.len()) {
                (_, _, Kind::AnyOf, _)
                | (_, 1, Kind::OneOf, _)
                | (Kind::AllOf, _, _, 1)
                | (_, 1, _, 1) => true,
                _ => reader.kind == writer.kind,
            };
        if !may_follow {
            faults.add(&[], "COMBINED_TYPE_CHANGED", &self.contrast(reader, writer));
            return Ok(());
        }
        self.budget.spend(8 * (reader.branches.len() + writer.branches.len()))?;
        let [ours, theirs]: [IndexMap<u64, ShapeId>; 2] = [reader, writer]
            .map(|shape| shape.branches.iter().map(|id| (self.shapes[*id].digest, *id)).collect());
        let has_fewer = ours.len() < theirs.len();
        if has_fewer && writer.kind != Kind::AllOf {
            faults.add(&[], "SUM_TYPE_NARROWED", "has fewer alternatives than the writer's schema");
        } else if ours.len() > theirs.len() && reader.kind == Kind::AllOf {
            faults.add(&[], "PRODUCT_TYPE_EXTENDED", "has more demands than the writer's schema");
        }
        let (few, many) = if has_fewer { (&ours, &theirs) } else { (&theirs, &ours) };
        let pair = |branch: usize, partner: usize| match has_fewer {
            true => Pair { reader: few[branch], writer: many[partner] },
            false => Pair { reader: many[partner], writer: few[branch] },
        };
        let guesses = matching::guesses(&self.marks(few)?, &self.marks(many)?);
        let fits = |branch, partner| self.fits(pair(branch, partner));
        if let Some(branch) = matching::leftover(&guesses, many.len(), fits)? {
            let description =
                "has branches that cannot be paired with those of the writer's schema";
            faults.add(&[], "COMBINED_TYPE_SUBSCHEMAS_CHANGED", description);
            self.part(&[], pair(branch, guesses[branch]), faults)?;
        }
        Ok(())
    }
}
