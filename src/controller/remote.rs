//! Renews the token by which a cluster tells that the remote store is its own, and not its copy's.

use super::bootstrap::REMOTE_LEVEL_MAX;
use super::brokers::ControllerSoftState;
use super::error::{ControllerError, FeatureLevelError, FeatureUpdateError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::RenewRemoteTokenParams;
use super::update_features::check_support;
use ottla_metadata::{Image, REMOTE_FEATURE};
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord, RemoteStateRecord};

/// The record must fit in a batch. Further topics stay in the image for the next renewal.
const PURGED_TOPICS_MAX: usize = 10_000;

impl ControllerRequest for RenewRemoteTokenParams {
    const IS_FROM_NODE: bool = true;
    type Response = Result<(), ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        if image.remote().pending_token != self.landed_token {
            return ControllerResult::without_records(Ok(()));
        }
        let current = image.feature_level(REMOTE_FEATURE);
        if current == 0
            && let Err(FeatureLevelError::NotSupported { role, id }) =
                check_support(image, &[], REMOTE_FEATURE, 1, cx)
        {
            return ControllerResult::from_error(FeatureUpdateError::NoRemoteStore { role, id });
        }
        let mut records = Vec::new();
        // The previous release reads this format. A registration that says otherwise is left from
        // before an upgrade, and its node cannot return as it was.
        if current < REMOTE_LEVEL_MAX {
            let (name, feature_level) = (REMOTE_FEATURE.into(), REMOTE_LEVEL_MAX);
            records.push(FeatureLevelRecord { name, feature_level }.into());
        }
        let purged = self.purged_topics.iter().take(PURGED_TOPICS_MAX);
        records.push(MetadataRecord::from(RemoteStateRecord {
            generation: image.remote().generation.max(1),
            confirmed_token: self.landed_token,
            pending_token: self.new_token,
            pending_offset: image.end_offset,
            pending_ms: cx.now_ms,
            deleted_topics: Vec::new(),
            purged_topics: purged.map(|id| id.0).collect(),
        }));
        ControllerResult { records, response: Ok(()) }
    }
}
