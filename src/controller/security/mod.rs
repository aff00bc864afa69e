//! The rules for changing ACLs, SCRAM credentials, delegation tokens and client quotas.
//!
//! Each request implements [`SecurityRequest`]. [`SecurityChange`] adds what they have in common:
//! the size of a batch, the memory ceiling, and the feature level that precedes the first record.

mod acls;
mod error;
mod quotas;
mod scram;
mod tokens;

pub use acls::{CreateAclsParams, DeleteAclsParams};
pub use error::{AclError, ScramError, SecurityError, TokenError};
pub use quotas::{AlterQuotasParams, QuotaAlteration, RawQuotaEntity};
pub use scram::{
    AlterCredentialsParams, CredentialAlteration, NewCredential, SCRAM_METADATA_VERSION,
};
pub(super) use tokens::TokenSoftState;
pub use tokens::{
    CreateTokenParams, ExpireTokenParams, RenewTokenParams, TOKENS_METADATA_VERSION, TokenConfig,
};

use super::brokers::ControllerSoftState;
use super::machine::{Controller, ControllerContext, ControllerRequest, ControllerResult};
use ottla_base::machine::Decision;
use ottla_metadata::{Image, SECURITY_FEATURE};
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};

/// The most items in one request, which is also Kafka's limit for its records.
const ITEMS_MAX: usize = Decision::<Controller>::RECORDS_MAX;

/// The result for one item of a request.
pub type ItemResult<T = ()> = Result<T, SecurityError>;

pub trait SecurityRequest {
    type Response: Send + 'static;

    /// Returns the records that carry out the request.
    ///
    /// # Errors
    /// The request fails as a whole.
    fn plan(
        &self,
        image: &Image,
        soft: &ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<Self::Response>, SecurityError>;
}

/// Gives a test's fork the records of its parent, whose controller has checked them.
#[derive(Clone)]
pub struct CopyRecordsParams(pub Vec<MetadataRecord>);

impl SecurityRequest for CopyRecordsParams {
    type Response = ();

    fn plan(
        &self,
        _image: &Image,
        _soft: &ControllerSoftState,
        _cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<()>, SecurityError> {
        Ok(ControllerResult { records: self.0.clone(), response: () })
    }
}

/// A [`SecurityRequest`] as it is submitted to the controller.
#[derive(Clone)]
pub struct SecurityChange<R> {
    pub request: R,
    /// Without it, a request may only change or remove what exists (decision D12).
    pub has_free_memory: bool,
}

impl<R: SecurityRequest> SecurityChange<R> {
    fn plan_within_limits(
        &self,
        image: &Image,
        soft: &ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<R::Response>, SecurityError> {
        let planned = self.request.plan(image, soft, cx)?;
        if !self.has_free_memory && planned.records.iter().any(|it| image.is_enlarged_by(it)) {
            return Err(SecurityError::NoMemory);
        }
        if !planned.fits_in_batch(cx) {
            return Err(SecurityError::TooLarge);
        }
        Ok(planned)
    }
}

impl<R: SecurityRequest> ControllerRequest for SecurityChange<R> {
    type Response = Result<R::Response, SecurityError>;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let ControllerResult { records, response } = match self.plan_within_limits(image, soft, cx)
        {
            Ok(planned) => planned,
            Err(error) => return ControllerResult::without_records(Err(error)),
        };
        if records.is_empty() || image.feature_level(SECURITY_FEATURE) > 0 {
            soft.tokens.observe(image, &records, cx);
            return ControllerResult { records, response: Ok(response) };
        }
        // The level has a batch of its own, because the request's records may fill one.
        let response = Err(SecurityError::InProgress);
        ControllerResult { records: vec![security_feature_record()], response }
    }

    fn is_in_progress(response: &Self::Response) -> bool {
        matches!(response, Err(SecurityError::InProgress))
    }
}

/// The record that must precede the first ACL, credential, token or quota in a metadata log.
pub fn security_feature_record() -> MetadataRecord {
    FeatureLevelRecord { name: SECURITY_FEATURE.into(), feature_level: 1 }.into()
}

/// Rejects an oversized request before any work is spent on its items.
fn check_item_count(count: usize) -> Result<(), SecurityError> {
    if count > ITEMS_MAX { Err(SecurityError::TooLarge) } else { Ok(()) }
}
