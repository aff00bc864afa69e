//! CreateAcls and DeleteAcls (Kafka: `AclControlManager`).

use std::collections::{BTreeSet, HashMap};

use uuid::Uuid;

use super::error::{AclError, SecurityError};
use super::{ITEMS_MAX, ItemResult, SecurityRequest, check_item_count};
use crate::bootstrap::METADATA_FEATURE;
use crate::brokers::ControllerSoftState;
use crate::machine::{ControllerContext, ControllerResult};
use ottla_base::env::Random;
use ottla_metadata::{Image, acl_record};
use ottla_protocol::records::metadata::RemoveAccessControlEntryRecord;
use ottla_security::acl::{
    AclBinding, AclFilter, AclSet, CLUSTER_NAME, PatternFilter, ResourceType, is_valid_network,
};

/// The metadata version 4.4-IV1, from which an ACL's host may be a network (KIP-1276).
const NETWORKS_METADATA_VERSION: i16 = 32;
/// How many ACLs the filters of one request may be compared with. This takes about a tenth of a
/// second, in which the controller does nothing else.
const COMPARISONS_MAX: usize = 4_000_000;
/// A response lists an ACL once for each filter that selects it (decision D10).
const LISTED_BYTES_MAX: usize = 32 << 20;

/// Adds ACLs. The response has a result for each. Source: CreateAcls (key 30).
#[derive(Debug, Clone)]
pub struct CreateAclsParams {
    /// An ACL with a code that means nothing has its error already.
    pub acls: Vec<Result<AclBinding, AclError>>,
}

/// Removes ACLs. The response lists those that each filter selected. Source: DeleteAcls (key 31).
#[derive(Debug, Clone)]
pub struct DeleteAclsParams {
    /// A filter with a code that means nothing has its error already.
    pub filters: Vec<Result<AclFilter, AclError>>,
}

impl SecurityRequest for CreateAclsParams {
    type Response = Vec<ItemResult>;

    fn plan(
        &self,
        image: &Image,
        _soft: &ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<Self::Response>, SecurityError> {
        check_item_count(self.acls.len())?;
        let random = Random::seeded(cx.seed);
        let mut added = BTreeSet::new();
        let mut records = Vec::new();
        let results = self.acls.iter().map(|acl| {
            let acl = acl.as_ref().map_err(Clone::clone)?;
            validate(image, acl)?;
            if image.acls().id_of(acl).is_none() && added.insert(acl) {
                records.push(acl_record(random.uuid(), acl));
            }
            Ok(())
        });
        let response = results.collect();
        Ok(ControllerResult { records, response })
    }
}

fn validate(image: &Image, acl: &AclBinding) -> Result<(), AclError> {
    if acl.resource_type == ResourceType::Cluster && *acl.resource_name != *CLUSTER_NAME {
        return Err(AclError::ClusterName);
    }
    if acl.resource_name.is_empty() {
        return Err(AclError::EmptyName);
    }
    if !acl.principal.contains(':') {
        return Err(AclError::Principal(acl.principal.clone()));
    }
    if acl.host.is_empty() {
        return Err(AclError::EmptyHost);
    }
    if !acl.host.contains('/') {
        return Ok(());
    }
    if image.feature_level(METADATA_FEATURE) < NETWORKS_METADATA_VERSION {
        return Err(AclError::NetworksUnsupported);
    }
    if is_valid_network(&acl.host) { Ok(()) } else { Err(AclError::Network(acl.host.clone())) }
}

impl SecurityRequest for DeleteAclsParams {
    type Response = Vec<ItemResult<Vec<AclBinding>>>;

    fn plan(
        &self,
        image: &Image,
        _soft: &ControllerSoftState,
        _cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<Self::Response>, SecurityError> {
        check_item_count(self.filters.len())?;
        let mut deletion = Deletion::default();
        let mut response = Vec::new();
        for filter in &self.filters {
            response.push(match filter {
                Ok(filter) => Ok(deletion.select(image.acls(), filter)?),
                Err(error) => Err(error.clone().into()),
            });
        }
        let records = deletion.ids.into_iter().map(|id| RemoveAccessControlEntryRecord { id });
        Ok(ControllerResult { records: records.map(Into::into).collect(), response })
    }
}

/// The ACLs that one request has selected so far, and what that has cost.
#[derive(Default)]
struct Deletion<'a> {
    ids: BTreeSet<Uuid>,
    comparisons: usize,
    listed_bytes: usize,
    /// All ACLs by their principals. It is filled only once the filters have cost as much as that.
    by_principal: HashMap<&'a str, AclList<'a>>,
}

type AclList<'a> = Vec<(Uuid, &'a AclBinding)>;

impl<'a> Deletion<'a> {
    fn select(
        &mut self,
        acls: &'a AclSet,
        filter: &AclFilter,
    ) -> Result<Vec<AclBinding>, SecurityError> {
        let mut selected = Vec::new();
        if let Some(acl) = to_single_acl(filter) {
            if let Some(id) = acls.id_of(&acl) {
                self.add(id, &acl)?;
                selected.push(acl);
            }
            return Ok(selected);
        }
        for (id, acl) in self.candidates(acls, filter) {
            self.comparisons += 1;
            if self.comparisons > COMPARISONS_MAX {
                return Err(SecurityError::TooLarge);
            }
            if filter.matches(acl) {
                self.add(id, acl)?;
                selected.push(acl.clone());
            }
        }
        Ok(selected)
    }

    /// The ACLs that bear the name of `filter`, or those of its principal if they are fewer.
    fn candidates(&mut self, acls: &'a AclSet, filter: &AclFilter) -> AclList<'a> {
        let named = acls.candidates(filter);
        let principal = filter.principal.as_deref().filter(|_| self.comparisons > acls.len());
        let Some(principal) = principal else { return named.collect() };
        if self.by_principal.is_empty() {
            for (id, acl) in acls.candidates(&AclFilter::default()) {
                self.by_principal.entry(&*acl.principal).or_default().push((id, acl));
            }
        }
        let Some(own) = self.by_principal.get(principal) else { return Vec::new() };
        let named: AclList<'a> = named.take(own.len()).collect();
        if named.len() < own.len() { named } else { own.clone() }
    }

    fn add(&mut self, id: Uuid, acl: &AclBinding) -> Result<(), SecurityError> {
        self.ids.insert(id);
        if self.ids.len() > ITEMS_MAX {
            return Err(AclError::TooManyDeletions.into());
        }
        let text_bytes = acl.principal.len() + acl.host.len() + acl.resource_name.len();
        // The constant stands for the structs of an entry, here and in the wire message.
        self.listed_bytes += text_bytes + 256;
        if self.listed_bytes > LISTED_BYTES_MAX { Err(SecurityError::TooLarge) } else { Ok(()) }
    }
}

/// The only ACL that `filter` can select, if it leaves nothing open. Tools that manage ACLs send
/// thousands of such filters at once.
fn to_single_acl(filter: &AclFilter) -> Option<AclBinding> {
    let PatternFilter::Exact(pattern_type) = filter.pattern else { return None };
    Some(AclBinding {
        principal: filter.principal.clone()?,
        host: filter.host.clone()?,
        permission: filter.permission?,
        operation: filter.operation?,
        resource_type: filter.resource_type?,
        resource_name: filter.resource_name.clone()?,
        pattern_type,
    })
}
