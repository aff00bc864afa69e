//! Renews the token by which a cluster tells that the remote store is its own, and not its copy's.

use super::bootstrap::REMOTE_LEVEL_MAX;
use super::brokers::ControllerSoftState;
use super::error::{ControllerError, FeatureUpdateError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::request::RenewRemoteTokenParams;
use super::update_features::{check_support, find_node_without};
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
        if let Some((role, id)) =
            find_node_without(image, REMOTE_FEATURE, cx).filter(|_| current == 0)
        {
            return ControllerResult::from_error(FeatureUpdateError::NoRemoteStore { role, id });
        }
        let is_supported =
            |level: &i16| check_support(image, &[], REMOTE_FEATURE, *level, cx).is_ok();
        let mut records = Vec::new();
        if let Some(feature_level) = (current + 1..=REMOTE_LEVEL_MAX).rfind(is_supported) {
            records.push(FeatureLevelRecord { name: REMOTE_FEATURE.into(), feature_level }.into());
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
