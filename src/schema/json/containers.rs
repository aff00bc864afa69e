//! The changes that objects and arrays allow. Both declare some entries, by name or by position,
//! and have a rule for the others.

use std::collections::HashSet;

use indexmap::IndexMap;

use super::comparison::Comparison;
use super::keywords::Kind;
use super::shapes::{Shape, ShapeId};
use crate::Result;
use crate::document::Json;
use crate::faults::{Faults, Pair};

/// What a container says of an entry that it does not declare.
#[derive(Clone, Copy, PartialEq)]
enum Rule {
    Open,
    Closed,
    Schema(ShapeId),
}

/// An object or an array.
struct Container<'a> {
    declared: IndexMap<String, ShapeId>,
    required: HashSet<&'a str>,
    patterns: Vec<(&'a str, ShapeId)>,
    additional: Rule,
    unevaluated: Rule,
}

/// How paths and error types speak of a container's entries.
struct Terms {
    keyword: &'static str,
    singular: &'static str,
    plural: &'static str,
    is_object: bool,
}

const OBJECT: Terms =
    Terms { keyword: "properties", singular: "PROPERTY", plural: "Properties", is_object: true };
const ARRAY: Terms =
    Terms { keyword: "items", singular: "ITEM", plural: "Items", is_object: false };

impl<'a> Comparison<'a> {
    pub fn objects(
        &mut self,
        reader: &Shape<'a>,
        writer: &Shape<'a>,
        faults: &mut Faults,
    ) -> Result<()> {
        let [ours, theirs] = [reader, writer].map(|shape| {
            let properties = shape.targets("properties").into_iter();
            Container {
                declared: properties.map(|(name, id)| (name.to_owned(), id)).collect(),
                required: names(shape.value("required")),
                patterns: shape.targets("patternProperties"),
                additional: self.rule(shape, "additionalProperties"),
                unevaluated: self.rule(shape, "unevaluatedProperties"),
            }
        });
        self.containers(&OBJECT, &ours, &theirs, faults)?;
        self.dependencies(reader, writer, faults)
    }

    pub fn arrays(
        &mut self,
        reader: &Shape<'a>,
        writer: &Shape<'a>,
        faults: &mut Faults,
    ) -> Result<()> {
        let [(ours, our_items), (theirs, their_items)] = [reader, writer].map(|shape| {
            let mut items = shape.target("items");
            let is_list = shape.value("items").is_some() && items.is_none();
            let tuple = shape.targets(if is_list { "items" } else { "prefixItems" });
            let is_flag = matches!(shape.value("items"), Some(Json::Bool(_)));
            let mut additional = self.rule(shape, "additionalItems");
            if shape.is_modern && (is_flag || !tuple.is_empty()) {
                (additional, items) = (self.rule(shape, "items"), None);
            }
            let container = Container {
                declared: (0..).zip(tuple).map(|(at, (_, id))| (format!("{at}"), id)).collect(),
                required: HashSet::new(),
                patterns: Vec::new(),
                additional,
                unevaluated: self.rule(shape, "unevaluatedItems"),
            };
            (container, items)
        });
        if let Some(reader) = our_items {
            self.restriction(&["items"], "SCHEMA_ADDED", reader, their_items, faults)?;
        }
        self.containers(&ARRAY, &ours, &theirs, faults)
    }

    fn rule(&self, shape: &Shape, keyword: &str) -> Rule {
        match shape.value(keyword) {
            Some(Json::Bool(false)) => Rule::Closed,
            Some(Json::Bool(true)) if !keyword.starts_with("unevaluated") => Rule::Open,
            _ => shape.target(keyword).map_or(Rule::Open, Rule::Schema),
        }
    }

    /// `unevaluated…`, where `{}` says nothing.
    fn last_rule(&self, container: &Container) -> Rule {
        match container.unevaluated {
            Rule::Schema(id) if self.shapes[id].kind == Kind::Anything => Rule::Open,
            rule => rule,
        }
    }

    fn rule_for(&mut self, container: &Container<'a>, name: &str) -> Result<Rule> {
        for (pattern, id) in &container.patterns {
            if self.patterns.matches(pattern, name, &mut self.budget)? {
                return Ok(Rule::Schema(*id));
            }
        }
        Ok(match (container.additional, self.last_rule(container)) {
            // Confluent takes an object with patterns as closed to the names that match none.
            (Rule::Open, Rule::Open) if !container.patterns.is_empty() => Rule::Closed,
            (Rule::Open, rule) | (rule, _) => rule,
        })
    }

    fn containers(
        &mut self,
        terms: &Terms,
        ours: &Container<'a>,
        theirs: &Container<'a>,
        faults: &mut Faults,
    ) -> Result<()> {
        for (name, &reader) in &ours.declared {
            let Some(&writer) = theirs.declared.get(name) else {
                self.addition(terms, name, ours, theirs, faults)?;
                continue;
            };
            let requires = |container: &Container| container.required.contains(name.as_str());
            if requires(ours) && !requires(theirs) && !self.shapes[reader].has_default() {
                let description = "requires, without a default, what the writer's schema does not";
                faults.add(&["required", name], "REQUIRED_ATTRIBUTE_ADDED", description);
            }
            self.part(&[terms.keyword, name], Pair { reader, writer }, faults)?;
        }
        for (name, &writer) in &theirs.declared {
            if !ours.declared.contains_key(name) {
                self.removal(terms, name, ours, writer, faults)?;
            }
        }
        self.rules(terms, "additional", ours.additional, theirs.additional, faults)?;
        let is_unchanged = self.last_rule(ours) == Rule::Open && theirs.unevaluated != Rule::Open;
        if is_unchanged {
            return Ok(());
        }
        self.rules(terms, "unevaluated", ours.unevaluated, self.last_rule(theirs), faults)
    }

    /// Whether entries may come and go.
    fn is_lenient(&self, terms: &Terms) -> bool {
        terms.is_object && !self.is_strict
    }

    fn addition(
        &mut self,
        terms: &Terms,
        name: &str,
        ours: &Container,
        theirs: &Container<'a>,
        faults: &mut Faults,
    ) -> Result<()> {
        let (path, reader) = ([terms.keyword, name], ours.declared[name]);
        let rule = self.rule_for(theirs, name)?;
        if rule == Rule::Open && self.shapes[reader].kind == Kind::Anything {
            return Ok(());
        }
        if let Rule::Schema(writer) = rule {
            self.coverage(terms, name, "ADDED", Pair { reader, writer }, faults)?;
        }
        let is_required = ours.required.contains(name);
        if is_required && !self.shapes[reader].has_default() {
            let model = if rule == Rule::Open { "OPEN" } else { "UNOPEN" };
            let description = "requires, without a default, what the writer's schema lacks";
            faults.add(
                &path,
                &format!("REQUIRED_PROPERTY_ADDED_TO_{model}_CONTENT_MODEL"),
                description,
            );
        } else if rule == Rule::Open && !self.is_lenient(terms) {
            let entry = match (terms.is_object, is_required) {
                (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT",
                (true, false) => "OPTIONAL_PROPERTY",
                (false, _) => "ITEM",
            };
            let description = format!(
                "restricts what may be anything in the writer's schema, which allows additional{}",
                terms.plural
            );
            faults.add(&path, &format!("{entry}_ADDED_TO_OPEN_CONTENT_MODEL"), &description);
        }
        Ok(())
    }

    fn removal(
        &mut self,
        terms: &Terms,
        name: &str,
        ours: &Container<'a>,
        writer: ShapeId,
        faults: &mut Faults,
    ) -> Result<()> {
        match self.rule_for(ours, name)? {
            Rule::Schema(reader) => {
                self.coverage(terms, name, "REMOVED", Pair { reader, writer }, faults)?
            }
            Rule::Closed
                if self.shapes[writer].kind != Kind::Nothing && !self.is_lenient(terms) =>
            {
                let error_type = format!("{}_REMOVED_FROM_CLOSED_CONTENT_MODEL", terms.singular);
                let description = "is closed and lacks what the writer's schema declares";
                faults.add(&[terms.keyword, name], &error_type, description);
            }
            _ => {}
        }
        Ok(())
    }

    /// Compares an entry that only one side declares with the other side's schema for such entries.
    fn coverage(
        &mut self,
        terms: &Terms,
        name: &str,
        change: &str,
        pair: Pair,
        faults: &mut Faults,
    ) -> Result<()> {
        let path = [terms.keyword, name];
        if !self.part(&path, pair, faults)? {
            let error_type =
                format!("{}_{change}_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", terms.singular);
            faults.add(
                &path,
                &error_type,
                "allows less than the writer's schema, and only one declares it",
            );
        }
        Ok(())
    }

    fn rules(
        &mut self,
        terms: &Terms,
        prefix: &str,
        ours: Rule,
        theirs: Rule,
        faults: &mut Faults,
    ) -> Result<()> {
        let (change, description) = match (ours, theirs) {
            (Rule::Open, _) | (_, Rule::Closed) => return Ok(()),
            (Rule::Schema(reader), Rule::Schema(writer)) => {
                let keyword = format!("{prefix}{}", terms.plural);
                return self.part(&[&keyword], Pair { reader, writer }, faults).map(drop);
            }
            _ if self.is_lenient(terms) => return Ok(()),
            (Rule::Closed, _) => ("REMOVED", "forbids what the writer's schema allows"),
            (Rule::Schema(_), _) => ("NARROWED", "restricts what the writer's schema leaves open"),
        };
        let error_type = format!("{prefix}_{}_{change}", terms.plural).to_uppercase();
        faults.add(&[&format!("{prefix}{}", terms.plural)], &error_type, description);
        Ok(())
    }

    /// Compares a schema that the reader may have only if the writer has one.
    fn restriction(
        &mut self,
        path: &[&str],
        error_type: &str,
        reader: ShapeId,
        writer: Option<ShapeId>,
        faults: &mut Faults,
    ) -> Result<()> {
        match writer {
            Some(writer) => _ = self.part(path, Pair { reader, writer }, faults)?,
            None => faults.add(path, error_type, "restricts what the writer's schema leaves open"),
        }
        Ok(())
    }

    fn dependencies(
        &mut self,
        reader: &Shape<'a>,
        writer: &Shape<'a>,
        faults: &mut Faults,
    ) -> Result<()> {
        let [ours, theirs]: [IndexMap<_, _>; 2] = [reader, writer].map(|shape| {
            ["dependencies", "dependentSchemas"].iter().flat_map(|it| shape.targets(it)).collect()
        });
        for (name, id) in ours {
            let (path, written) = (["dependencies", name], theirs.get(name).copied());
            self.restriction(&path, "DEPENDENCY_SCHEMA_ADDED", id, written, faults)?;
        }
        let [ours, theirs] = [reader, writer]
            .map(|shape| shape.value("dependencies").or(shape.value("dependentRequired")));
        for (name, list) in ours.and_then(Json::members).into_iter().flatten() {
            let (ours, theirs) = (names(Some(list)), names(theirs.and_then(|it| it.get(name))));
            self.budget.spend_on(name)?;
            ours.iter().chain(&theirs).try_for_each(|name| self.budget.spend_on(name))?;
            let error_type = match (ours.is_subset(&theirs), theirs.is_subset(&ours)) {
                (true, _) => continue,
                _ if theirs.is_empty() => "DEPENDENCY_ARRAY_ADDED",
                (_, true) => "DEPENDENCY_ARRAY_EXTENDED",
                (_, false) => "DEPENDENCY_ARRAY_CHANGED",
            };
            let description = "requires properties that the writer's schema does not";
            faults.add(&["dependencies", name], error_type, description);
        }
        Ok(())
    }
}

fn names(list: Option<&Json>) -> HashSet<&str> {
    list.and_then(Json::strings).into_iter().flatten().collect()
}
