//! Stores the highest ids of the schema registry. They only rise, so any broker may report them.

use super::brokers::ControllerSoftState;
use super::error::{ControllerError, SizeLimitError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::RaiseSchemaIdsParams;
use ottla_metadata::Image;

impl ControllerRequest for RaiseSchemaIdsParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<(), ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        let records = image.schema_id_records(&self.ids).into_iter().map(Into::into);
        let plan = ControllerResult { records: records.collect(), response: Ok(()) };
        if plan.fits_in_batch(cx) {
            plan
        } else {
            ControllerResult::from_error(SizeLimitError::Batch)
        }
    }
}
