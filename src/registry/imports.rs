//! The walk through a schema's references, for the registry and for its clients.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::ApiError;
use ottla_schema::Import;

const IMPORTS_MAX: usize = 10_000;

/// Lists each name once, after those that it needs. Imported versions may form a cycle.
/// A link is the name of a reference with its target, whose text and links `open` returns.
pub fn collect_imports<L, N, T, E>(
    links: L,
    mut open: impl FnMut(T) -> Result<(Arc<str>, L), E>,
) -> Result<Vec<Import>, E>
where
    L: Iterator<Item = Result<(N, T), E>>,
    N: AsRef<str>,
    E: From<ApiError>,
{
    let (mut imports, mut names) = (Vec::new(), BTreeSet::<String>::new());
    let mut path = vec![(links, None)];
    while let Some((links, import)) = path.last_mut() {
        let Some((name, target)) = links.next().transpose()? else {
            imports.extend(import.take());
            path.pop();
            continue;
        };
        let name = name.as_ref();
        if names.len() > IMPORTS_MAX {
            let reason = format!("it has over {IMPORTS_MAX} references");
            return Err(ApiError::invalid_schema(reason).into());
        } else if !names.contains(name) {
            names.insert(name.to_owned());
            let (text, links) = open(target)?;
            path.push((links, Some(Import { name: name.to_owned(), text })));
        }
    }
    Ok(imports)
}
