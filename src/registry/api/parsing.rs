//! Parses schemas with the versions that they refer to, within the limits of one request.

use super::{Lane, Plan};
use crate::content::{Content, Reference};
use crate::imports::collect_imports;
use crate::state::{Deleted, Version};
use crate::{ApiError, Code};
use ottla_schema::{Origin, Schema};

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
        let imports =
            collect_imports(self.links(content, context, origin), |version: &'a Version| {
                let content = version.content();
                Ok((content.text.clone(), self.links(content, version.context(), origin)))
            })?;
        let bytes = content.text.len() + imports.iter().map(|it| it.text.len()).sum::<usize>();
        self.charge(bytes).map_err(|error| self.shortage.get_or_init(|| error).clone())?;
        Ok(Schema::parse(content.schema_type, &content.text, &imports, origin)?)
    }

    fn charge(&self, bytes: usize) -> Result<(), ApiError> {
        let total = self.parsed_bytes.get() + bytes;
        self.parsed_bytes.set(total);
        let bytes_max = match self.lane {
            Lane::Small => SMALL_PARSED_BYTES,
            Lane::Large => PARSED_BYTES_MAX,
        };
        if total > bytes_max {
            Err(Code::TooLarge
                .with(format!("The request compares over {bytes_max} bytes; delete old versions")))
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
        self.state.version(&key, Deleted::include_if(origin == Origin::Stored)).ok_or_else(|| {
            ApiError::invalid_schema(format!(
                "No schema reference found for subject \"{}\" and version {}",
                key.subject, key.version
            ))
        })
    }

    fn links<'c>(
        &'c self,
        content: &'c Content,
        context: &'c str,
        origin: Origin,
    ) -> impl Iterator<Item = Result<(&'c str, &'a Version), ApiError>> {
        content.references.iter().map(move |reference| {
            self.parsed_bytes.set(self.parsed_bytes.get() + size_of::<Reference>());
            Ok((reference.name.as_str(), self.resolve(reference, context, origin)?))
        })
    }
}
