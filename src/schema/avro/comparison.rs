//! Whether one schema reads the data of another, with the verdicts of Java's `SchemaCompatibility`.

use std::collections::HashMap;
use std::iter::once;

use indexmap::IndexMap;

use super::Schema;
use super::types::{Field, Fields, Kind, Type, TypeId, simple_name};
use crate::Result;
use crate::faults::{Faults, Pair, messages};
use crate::limits::{Budget, deeper, excerpt};

/// Java compares each branch of a union with each of the other, and an ambiguous alias in any such
/// pair is fatal. In a wider union, types of different names are left alone to keep the cost linear.
const CROSS_CHECKED_BRANCHES_MAX: usize = 16;

impl Schema {
    pub fn incompatibilities(&self, writer: &Self) -> Result<Vec<String>> {
        let mut comparison =
            Comparison { readers: &self.types, writers: &writer.types, ..Comparison::default() };
        let root = Pair { reader: self.root, writer: writer.root };
        comparison.reads(root, 0)?;
        if let Some(ambiguity) = &comparison.ambiguity {
            comparison.faults.entry(root).or_default().add(&[], "NAME_MISMATCH", ambiguity);
        }
        Ok(messages(&comparison.faults, root))
    }
}

#[derive(Default)]
struct Comparison<'a> {
    readers: &'a [Type],
    writers: &'a [Type],
    /// A pair has none while it is being compared, which ends recursion.
    faults: HashMap<Pair, Faults>,
    ambiguity: Option<String>,
    budget: Budget,
}

impl Comparison<'_> {
    fn reads(&mut self, pair: Pair, depth: usize) -> Result<bool> {
        self.budget.spend(2)?;
        if let Some(faults) = self.faults.get(&pair) {
            return Ok(faults.is_empty());
        }
        self.faults.insert(pair, Faults::default());
        let mut faults = Faults::default();
        self.compare(pair, &mut faults, depth)?;
        self.budget.spend(faults.steps())?;
        let reads = faults.is_empty();
        self.faults.insert(pair, faults);
        Ok(reads)
    }

    fn part(&mut self, path: &[&str], pair: Pair, faults: &mut Faults, depth: usize) -> Result<()> {
        if !self.reads(pair, deeper(depth)?)? {
            faults.add_part(path, pair);
        }
        Ok(())
    }

    fn compare(&mut self, pair: Pair, faults: &mut Faults, depth: usize) -> Result<()> {
        let (reader, writer) = (&self.readers[pair.reader], &self.writers[pair.writer]);
        match (&reader.kind, &writer.kind) {
            (kind, Kind::Union(written)) => {
                for &writer in written.values() {
                    match kind {
                        Kind::Union(branches) => self.union(branches, writer, faults, depth),
                        _ => self.part(&[], Pair { writer, ..pair }, faults, depth),
                    }?;
                }
                Ok(())
            }
            (Kind::Union(branches), _) => self.union(branches, pair.writer, faults, depth),
            (&Kind::Array(reader), &Kind::Array(writer)) => {
                self.part(&["items"], Pair { reader, writer }, faults, depth)
            }
            (&Kind::Map(reader), &Kind::Map(writer)) => {
                self.part(&["values"], Pair { reader, writer }, faults, depth)
            }
            (Kind::Record { fields, .. }, Kind::Record { fields: written, .. }) => {
                self.surface(reader, writer, faults)?;
                for (name, field) in fields {
                    if let Some(writer) = self.source(name, field, written, faults)? {
                        self.part(&[name], Pair { reader: field.type_id, writer }, faults, depth)?;
                    }
                }
                Ok(())
            }
            _ => self.surface(reader, writer, faults),
        }
    }

    /// Compares what two types have besides other types.
    fn surface(&mut self, reader: &Type, writer: &Type, faults: &mut Faults) -> Result<()> {
        self.budget.spend((reader.name.len() + writer.name.len()) / 8)?;
        let contrast = |ours, theirs| format!("has {ours} where the writer's schema has {theirs}");
        if !is_counterpart(reader, writer) && !is_promotion(&reader.kind, &writer.kind) {
            let same_kind = reader.keyword() == writer.keyword();
            let error_type = if same_kind { "NAME_MISMATCH" } else { "TYPE_MISMATCH" };
            faults.add(&[], error_type, &contrast(reader.description(), writer.description()));
        }
        match (&reader.kind, &writer.kind) {
            (Kind::Fixed(ours), Kind::Fixed(theirs)) if ours != theirs => {
                let description = contrast(format!("the size {ours}"), theirs.to_string());
                faults.add(&[], "FIXED_SIZE_MISMATCH", &description);
            }
            (Kind::Enum { symbols, default: None }, Kind::Enum { symbols: written, .. }) => {
                written.iter().try_for_each(|symbol| self.budget.spend_on(symbol))?;
                let missing: Vec<_> = written.difference(symbols).map(String::as_str).collect();
                if !missing.is_empty() {
                    let missing = excerpt(&missing.join(", "));
                    let description = format!("lacks the symbols [{missing}] and has no default");
                    faults.add(&[], "MISSING_ENUM_SYMBOLS", &description);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The type of the writer's field from which a field is read.
    fn source(
        &mut self,
        name: &String,
        field: &Field,
        written: &Fields,
        faults: &mut Faults,
    ) -> Result<Option<TypeId>> {
        let mut source = None;
        for candidate in once(name).chain(&field.annotations.aliases) {
            self.budget.spend_on(candidate)?;
            if let Some(found) = written.get(candidate)
                && source.replace(found.type_id).is_some()
            {
                self.ambiguity.get_or_insert_with(|| {
                    format!("has the field {name}, whose name and aliases match the writer's schema twice")
                });
            }
        }
        if source.is_none() && field.default.is_none() {
            let description = "has a field without a default that the writer's schema lacks";
            faults.add(&[name], "READER_FIELD_MISSING_DEFAULT_VALUE", description);
        }
        Ok(source)
    }

    fn union(
        &mut self,
        branches: &IndexMap<String, TypeId>,
        writer: TypeId,
        faults: &mut Faults,
        depth: usize,
    ) -> Result<()> {
        let written = &self.writers[writer];
        let is_wide = branches.len() > CROSS_CHECKED_BRANCHES_MAX;
        let namesake = branches.get(&written.name).filter(|_| is_wide);
        let mut nearest = None;
        for &reader in namesake.into_iter().chain(branches.values()) {
            self.budget.spend_on(&written.name)?;
            let (branch, pair) = (&self.readers[reader], Pair { reader, writer });
            let is_candidate = is_counterpart(branch, written);
            let is_compared = is_candidate || !is_wide && branch.keyword() == written.keyword();
            if is_promotion(&branch.kind, &written.kind)
                || is_compared && self.reads(pair, deeper(depth)?)?
            {
                return Ok(());
            }
            nearest = nearest.or(is_candidate.then_some(pair));
        }
        let description = format!(
            "has no branch that reads the {} of the writer's schema",
            written.description()
        );
        faults.add(&[], "MISSING_UNION_BRANCH", &description);
        nearest.into_iter().for_each(|pair| faults.add_part(&[], pair));
        Ok(())
    }
}

/// Whether kinds and names match. Namespaces count only in aliases.
fn is_counterpart(reader: &Type, writer: &Type) -> bool {
    reader.keyword() == writer.keyword()
        && (simple_name(&reader.name) == simple_name(&writer.name)
            || reader.annotations.aliases.contains(&writer.name))
}

fn is_promotion(reader: &Kind, writer: &Kind) -> bool {
    matches!(
        (writer, reader),
        (Kind::Int, Kind::Long | Kind::Float | Kind::Double)
            | (Kind::Long, Kind::Float | Kind::Double)
            | (Kind::Float, Kind::Double)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String)
    )
}
