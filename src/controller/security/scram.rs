//! AlterUserScramCredentials (Kafka: `ScramControlManager`).

use std::sync::Arc;

use indexmap::IndexMap;

use super::error::{ScramError, SecurityError};
use super::{ItemResult, SecurityRequest, check_item_count};
use crate::bootstrap::METADATA_FEATURE;
use crate::brokers::ControllerSoftState;
use crate::machine::{ControllerContext, ControllerResult};
use ottla_metadata::{Image, credential_record};
use ottla_protocol::records::metadata::{MetadataRecord, RemoveUserScramCredentialRecord};
use ottla_protocol::wire::SecretBytes;
use ottla_security::sasl::{ScramCredential, ScramMechanism};

/// The metadata version 3.5-IV2, which added the records of SCRAM credentials.
pub const SCRAM_METADATA_VERSION: i16 = 11;
/// A salt is sent to whoever names its user, before any login. Clients make about 30 bytes.
const SALT_BYTES_MAX: usize = 4096;

/// Sets and deletes SCRAM credentials. The response has a result for each distinct user. Source:
/// AlterUserScramCredentials (key 51).
#[derive(Debug, Clone)]
pub struct AlterCredentialsParams {
    pub alterations: Vec<CredentialAlteration>,
}

#[derive(Debug, Clone)]
pub struct CredentialAlteration {
    pub user: Arc<str>,
    /// The mechanism's code as sent on the wire.
    pub mechanism: i8,
    /// `None` deletes the credential.
    pub credential: Option<NewCredential>,
}

#[derive(Debug, Clone)]
pub struct NewCredential {
    pub iterations: i32,
    pub salt: SecretBytes,
    pub salted_password: SecretBytes,
}

impl SecurityRequest for AlterCredentialsParams {
    type Response = Vec<(Arc<str>, ItemResult)>;

    fn plan(
        &self,
        image: &Image,
        _soft: &ControllerSoftState,
        _cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<Self::Response>, SecurityError> {
        check_item_count(self.alterations.len())?;
        let mut by_user: IndexMap<&Arc<str>, Result<MetadataRecord, ScramError>> = IndexMap::new();
        for alteration in &self.alterations {
            let planned = match by_user.get(&alteration.user) {
                None => alteration.to_record(image),
                Some(Ok(_)) => Err(ScramError::DuplicateUser),
                Some(Err(_)) => continue,
            };
            by_user.insert(&alteration.user, planned);
        }
        let mut records = Vec::new();
        let results = by_user.into_iter().map(|(user, planned)| {
            (user.clone(), planned.map(|record| records.push(record)).map_err(Into::into))
        });
        let response = results.collect();
        Ok(ControllerResult { records, response })
    }
}

impl CredentialAlteration {
    fn to_record(&self, image: &Image) -> Result<MetadataRecord, ScramError> {
        if image.feature_level(METADATA_FEATURE) < SCRAM_METADATA_VERSION {
            return Err(ScramError::Unsupported);
        }
        if self.user.is_empty() {
            return Err(ScramError::EmptyName);
        }
        let mechanism =
            ScramMechanism::from_code(self.mechanism).ok_or(ScramError::UnknownMechanism)?;
        if let Some(new) = &self.credential {
            return Ok(credential_record(&self.user, mechanism, &new.derive(mechanism)?));
        }
        image.scram_credential(&self.user, mechanism).ok_or(ScramError::NotFound)?;
        let name = self.user.clone();
        Ok(RemoveUserScramCredentialRecord { name, mechanism: self.mechanism }.into())
    }
}

impl NewCredential {
    fn derive(&self, mechanism: ScramMechanism) -> Result<ScramCredential, ScramError> {
        let Self { iterations, salt: SecretBytes(salt), salted_password: SecretBytes(key) } = self;
        if iterations < ScramCredential::ITERATIONS.start() {
            return Err(ScramError::TooFewIterations);
        }
        if iterations > ScramCredential::ITERATIONS.end() {
            return Err(ScramError::TooManyIterations);
        }
        if salt.len() > SALT_BYTES_MAX {
            return Err(ScramError::SaltTooLong(SALT_BYTES_MAX));
        }
        if key.is_empty() {
            return Err(ScramError::EmptyPassword);
        }
        Ok(ScramCredential::from_salted_password(mechanism, key, salt.to_vec(), *iterations))
    }
}
