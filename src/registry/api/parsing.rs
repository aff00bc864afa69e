//! Parses schemas with the versions that they refer to, within the limits of one request.

use std::collections::BTreeSet;

use super::{Lane, Plan};
use crate::content::{Content, Reference};
use crate::state::Version;
use crate::{ApiError, Code};
use ottla_schema::{Import, Origin, Schema};

const IMPORTS_MAX: usize = 10_000;
/// A transitive level has every version of a subject parsed.
const PARSED_BYTES_MAX: usize = 128 << 20;
/// What parsing takes of memory for each byte of text.
const MEMORY_FACTOR: usize = 40;
/// This much is parsed however short memory is, because serializers must find their schemas.
const SMALL_PARSED_BYTES: usize = 64 << 10;

impl<'a> Plan<'a> {
    pub(super) fn parse_version(&self, version: &Version) -> Result<Schema, ApiError> {
        self.parse(version.content(), version.context(), Origin::Stored).map_err(|error| {
            let (subject, number) = (&version.key.subject, version.key.version);
            error.code.with(format!("{} (in version {number} of '{subject}')", error.message))
        })
    }

    pub(super) fn parse(
        &self,
        content: &Content,
        context: &str,
        origin: Origin,
    ) -> Result<Schema, ApiError> {
        let imports = self.imports(content, context, origin)?;
        let bytes = content.text.len() + imports.iter().map(|it| it.text.len()).sum::<usize>();
        self.charge(bytes).map_err(|error| self.shortage.get_or_init(|| error).clone())?;
        Ok(Schema::parse(content.schema_type, &content.text, &imports, origin)?)
    }

    fn charge(&self, bytes: usize) -> Result<(), ApiError> {
        let total = self.parsed_bytes.get() + bytes;
        self.parsed_bytes.set(total);
        if self.lane == Lane::Small && total > SMALL_PARSED_BYTES {
            Err(Code::Busy.with("The request needs the large lane"))
        } else if total > PARSED_BYTES_MAX {
            Err(Code::TooLarge.with(format!(
                "The request compares over {PARSED_BYTES_MAX} bytes; delete old versions"
            )))
        } else if self.lane == Lane::Large
            && self.limits.headroom.is_critical_with((bytes * MEMORY_FACTOR) as u64)
        {
            Err(Code::Busy
                .with(format!("The broker's memory ceiling leaves no room to parse {bytes} bytes")))
        } else {
            Ok(())
        }
    }

    /// Only a new schema may not refer to a deleted version.
    pub(super) fn resolve(
        &self,
        reference: &Reference,
        context: &str,
        origin: Origin,
    ) -> Result<&'a Version, ApiError> {
        let key = reference.target(context);
        self.state.version(&key, origin == Origin::Stored).ok_or_else(|| {
            ApiError::invalid_schema(format!(
                "No schema reference found for subject \"{}\" and version {}",
                key.subject, key.version
            ))
        })
    }

    /// Each name comes once, after those that it needs. Imported versions may form a cycle.
    fn imports(
        &self,
        content: &Content,
        context: &str,
        origin: Origin,
    ) -> Result<Vec<Import>, ApiError> {
        let (mut imports, mut names) = (Vec::new(), BTreeSet::new());
        let mut path = vec![(content.references.iter(), context, None)];
        while let Some((references, context, import)) = path.last_mut() {
            let Some(reference) = references.next() else {
                imports.extend(import.take());
                path.pop();
                continue;
            };
            let version = self.resolve(reference, context, origin)?;
            self.parsed_bytes.set(self.parsed_bytes.get() + size_of::<Reference>());
            if names.len() > IMPORTS_MAX {
                return Err(ApiError::invalid_schema(format!(
                    "it has over {IMPORTS_MAX} references"
                )));
            } else if names.insert(&reference.name) {
                let Content { references, text, .. } = version.content();
                let import = Import { name: reference.name.clone(), text: text.clone() };
                path.push((references.iter(), version.context(), Some(import)));
            }
        }
        Ok(imports)
    }
}
