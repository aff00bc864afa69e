//! Finds the target of a `$ref` in a schema and its imports. URLs are only names here.

use std::collections::HashMap;
use std::ptr;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use url::Url;

use super::Schema;
use super::keywords::Draft;
use crate::Result;
use crate::document::Json;
use crate::limits::Budget;

/// The base of a schema without an `$id`.
pub const DEFAULT_BASE: &str = "schema://registry/";

/// A longer `$id` names nothing.
const URL_BYTES_MAX: usize = 4000;

/// A value with what surrounds it.
#[derive(Clone)]
pub struct Place<'a> {
    pub json: &'a Json,
    pub draft: Draft,
    document: &'a Json,
    pub base: Rc<Url>,
}

#[derive(Default)]
pub struct Resolver<'a> {
    /// By URL, with a fragment for an anchor. Imports are also here by their plain names.
    named: HashMap<String, Place<'a>>,
    /// The objects whose `$id` changes the base.
    bases: HashMap<*const Json, Rc<Url>>,
}

impl<'a> Resolver<'a> {
    /// Learns the names in a schema and its imports, and returns the schema's root.
    pub fn add(&mut self, schema: &'a Schema, budget: &mut Budget) -> Result<Place<'a>> {
        let (json, base) = (&schema.document, Rc::new(Url::parse(DEFAULT_BASE).expect("a URL")));
        let draft = Draft::of(json).unwrap_or(Draft::V7);
        let root = self.add_document(Place { json, draft, document: json, base }, budget)?;
        for (name, json) in &schema.imports {
            // Confluent reads an import as modern exactly if the importing schema is.
            let own = Draft::of(json).filter(|own| *own < Draft::Modern && draft < Draft::Modern);
            let base = join(&root.base, name, budget)?.map_or_else(|| root.base.clone(), Rc::new);
            let place = Place { json, draft: own.unwrap_or(draft), document: json, base };
            let place = self.add_document(place, budget)?;
            self.named.entry(name.clone()).or_insert(place);
        }
        Ok(root)
    }

    fn add_document(&mut self, root: Place<'a>, budget: &mut Budget) -> Result<Place<'a>> {
        let id_key = if root.draft == Draft::V4 { "id" } else { "$id" };
        let mut pending = vec![root.clone()];
        while let Some(mut place) = pending.pop() {
            let json = place.json;
            let anchors = ["$anchor", "$dynamicAnchor"].map(|key| json.string_at(key));
            let anchors = anchors.into_iter().flatten().map(|anchor| format!("#{anchor}"));
            for id in json.string_at(id_key).map(str::to_owned).into_iter().chain(anchors) {
                let Some(url) = join(&place.base, &id, budget)? else { continue };
                if url.fragment().is_none() {
                    place.base = Rc::new(url.clone());
                    self.bases.insert(json, place.base.clone());
                }
                self.named.entry(url.into()).or_insert_with(|| place.clone());
            }
            let containers = json.children().rev().filter(|it| it.children().next().is_some());
            pending.extend(containers.map(|json| Place { json, ..place.clone() }));
        }
        let place = self.child(&root, root.json);
        self.named.entry(root.base.to_string()).or_insert_with(|| place.clone());
        Ok(place)
    }

    pub fn child(&self, parent: &Place<'a>, json: &'a Json) -> Place<'a> {
        let base = self.bases.get(&ptr::from_ref(json)).unwrap_or(&parent.base).clone();
        Place { json, base, ..*parent }
    }

    pub fn resolve(
        &self,
        from: &Place<'a>,
        reference: &str,
        budget: &mut Budget,
    ) -> Result<Option<Place<'a>>> {
        let url = join(&from.base, reference, budget)?.map(String::from).unwrap_or_default();
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let pointer = percent_decode_str(fragment).decode_utf8_lossy();
        let by_url = self.named.get(url.split('#').next().unwrap_or_default());
        // Generators give inner schemas an `$id`, and still mean the whole document by `#`.
        let document = self.child(from, from.document);
        let resources = match name {
            "" => [by_url.filter(|it| ptr::eq(it.document, from.document)), Some(&document)],
            _ => [by_url, self.named.get(name)],
        };
        let found = resources.into_iter().flatten().find_map(|resource| {
            let anchor = || self.named.get(&format!("{}#{fragment}", resource.base)).cloned();
            self.follow(resource, &pointer).or_else(anchor).or_else(|| {
                // Confluent lets `$defs` stand for `definitions`.
                self.follow(resource, &format!("/definitions/{}", pointer.strip_prefix("/$defs/")?))
            })
        });
        Ok(found.or_else(|| self.named.get(&url).cloned()))
    }

    fn follow(&self, resource: &Place<'a>, pointer: &str) -> Option<Place<'a>> {
        let mut steps = pointer.split('/');
        steps.next().filter(|first| first.is_empty())?;
        steps.try_fold(resource.clone(), |place, step| {
            let json = match place.json {
                Json::Array(items) => items.get(step.parse::<usize>().ok()?),
                json => json.get(&step.replace("~1", "/").replace("~0", "~")),
            };
            Some(self.child(&place, json?))
        })
    }
}

fn join(base: &Url, reference: &str, budget: &mut Budget) -> Result<Option<Url>> {
    budget.spend((base.as_str().len() + reference.len()) / 4)?;
    // Nothing but a fragment can be relative to a URN.
    let url = base.join(reference).or_else(|_| Url::parse(DEFAULT_BASE)?.join(reference));
    Ok(url.ok().filter(|url| url.as_str().len() <= URL_BYTES_MAX).map(|mut url| {
        if url.fragment() == Some("") {
            url.set_fragment(None);
        }
        url
    }))
}
