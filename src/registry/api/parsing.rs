//! Parses schemas with the versions that they refer to, within the limits of one request.

use super::{Lane, Plan};
use crate::content::{Content, Reference};
use crate::imports::collect_imports;
use crate::state::{Deleted, Version};
use crate::{ApiError, Code};
use ottla_schema::{Origin, Schema, SchemaType};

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

    /// Parses a version to see whether it is the sent schema. Its fingerprint then spares later
    /// requests the work, so that does not count against this one's limit.
    pub(super) fn parse_for_lookup(&self, version: &Version) -> Result<Schema, ApiError> {
        let parsed_bytes = self.parsed_bytes.get();
        let Content { schema_type, text, .. } = version.content();
        let schema = match schema_type {
            // It prints the same without its imports, which may be far larger.
            SchemaType::Protobuf => {
                self.charge(text.len())?;
                Schema::parse(*schema_type, text, &[], Origin::Stored)?
            }
            SchemaType::Avro | SchemaType::Json => self.parse_version(version)?,
        };
        if self.lane == Lane::Large {
            self.parsed_bytes.set(parsed_bytes);
        }
        Ok(schema)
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
        self.charge(bytes)?;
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
            let reason =
                format!("The request compares over {bytes_max} bytes; delete old versions");
            return Err(self.give_up(Code::TooLarge.with(reason)));
        }
        self.reserve_for(bytes)
    }

    /// Versions are parsed one after the other, so the largest text decides.
    pub(super) fn reserve_for(&self, bytes: usize) -> Result<(), ApiError> {
        let mut memory = self.memory.borrow_mut();
        let needed_bytes = memory.bytes().max(bytes * MEMORY_FACTOR);
        if self.lane == Lane::Large && memory.resize(needed_bytes).is_err() {
            let reason =
                format!("The broker's memory ceiling leaves no room to parse {bytes} bytes");
            return Err(self.give_up(Code::Busy.with(reason)));
        }
        Ok(())
    }

    fn give_up(&self, error: ApiError) -> ApiError {
        self.shortage.get_or_init(|| error).clone()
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
