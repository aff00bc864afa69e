//! AlterClientQuotas (Kafka: `ClientQuotaControlManager`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indexmap::IndexMap;

use super::error::{QuotaError, SecurityError};
use super::{ItemResult, SecurityRequest, check_item_count};
use crate::brokers::ControllerSoftState;
use crate::machine::{ControllerContext, ControllerResult};
use ottla_metadata::{Image, quota_record};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_security::quota::{EntityName, EntityType, QuotaEntity, QuotaKey};

/// The parts of an entity by the names of their types, as a client sent them.
pub type RawQuotaEntity = BTreeMap<Arc<str>, EntityName>;

/// Sets and removes client quotas, atomically per entity. The response has a result for each
/// distinct entity. Source: AlterClientQuotas (key 49).
#[derive(Debug, Clone, Default)]
pub struct AlterQuotasParams {
    pub alterations: Vec<QuotaAlteration>,
    /// The names of `ip` entities that are neither addresses nor resolve to one. The controller
    /// cannot wait for a resolver itself.
    pub unknown_hosts: BTreeSet<Arc<str>>,
    pub validate_only: bool,
}

#[derive(Debug, Clone)]
pub struct QuotaAlteration {
    pub entity: RawQuotaEntity,
    /// Each key with its new value, or `None` to remove it.
    pub values: Vec<(Arc<str>, Option<f64>)>,
}

impl SecurityRequest for AlterQuotasParams {
    type Response = Vec<(RawQuotaEntity, ItemResult)>;

    fn plan(
        &self,
        image: &Image,
        _soft: &ControllerSoftState,
        _cx: &ControllerContext<'_>,
    ) -> Result<ControllerResult<Self::Response>, SecurityError> {
        check_item_count(self.alterations.len())?;
        let mut by_entity = IndexMap::new();
        for alteration in &self.alterations {
            let keys: BTreeSet<_> = alteration.values.iter().map(|(key, _)| key).collect();
            let is_duplicate =
                by_entity.contains_key(&alteration.entity) || keys.len() < alteration.values.len();
            let planned = match is_duplicate {
                true => Err(QuotaError::Duplicate(format_entity(&alteration.entity))),
                false => self.to_records(image, alteration),
            };
            by_entity.insert(&alteration.entity, planned);
        }
        let mut records = Vec::new();
        let results = by_entity.into_iter().map(|(entity, planned)| {
            (entity.clone(), planned.map(|planned| records.extend(planned)).map_err(Into::into))
        });
        let response = results.collect();
        if self.validate_only {
            records.clear();
        }
        Ok(ControllerResult { records, response })
    }
}

impl AlterQuotasParams {
    fn to_records(
        &self,
        image: &Image,
        alteration: &QuotaAlteration,
    ) -> Result<Vec<MetadataRecord>, QuotaError> {
        let entity = parse_entity(&alteration.entity)?;
        let current = image.quotas().values(&entity);
        // A host that has lost its name can still lose its quota.
        if let QuotaEntity::Ip(Some(host)) = &entity
            && self.unknown_hosts.contains(host)
            && current.iter().next().is_none()
        {
            return Err(QuotaError::Host(host.clone()));
        }
        let is_address = matches!(entity, QuotaEntity::Ip(_));
        let mut records = Vec::new();
        for (name, value) in &alteration.values {
            let key = QuotaKey::from_name(name)
                .filter(|key| (*key == QuotaKey::ConnectionCreationRate) == is_address);
            let key = match (key, value) {
                (Some(key), _) => key,
                (None, None) => continue,
                (None, Some(_)) => return Err(QuotaError::UnknownKey(name.clone())),
            };
            value.map_or(Ok(()), |value| check_value(key, value))?;
            if current.get(key) != *value {
                records.push(quota_record(&entity, key, *value));
            }
        }
        Ok(records)
    }
}

fn parse_entity(raw: &RawQuotaEntity) -> Result<QuotaEntity, QuotaError> {
    if raw.is_empty() {
        return Err(QuotaError::EmptyEntity);
    }
    let mut parts = Vec::new();
    for (type_name, name) in raw {
        let entity_type = EntityType::from_name(type_name)
            .ok_or_else(|| QuotaError::UnknownType(type_name.clone()))?;
        if name.as_deref() == Some("") {
            return Err(QuotaError::EmptyName(entity_type.name()));
        }
        parts.push((entity_type, name.clone()));
    }
    QuotaEntity::from_parts(parts).ok_or(QuotaError::Combination)
}

fn check_value(key: QuotaKey, value: f64) -> Result<(), QuotaError> {
    if !value.is_finite() {
        return Err(QuotaError::NotFinite(key.name()));
    }
    if value <= 0.0 {
        return Err(QuotaError::NotPositive(key.name()));
    }
    let (value_max, java_type) = match key {
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => return Ok(()),
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => (i64::MAX as f64, "a LONG"),
        QuotaKey::ConnectionCreationRate => (f64::from(i32::MAX), "an INT"),
    };
    if value > value_max {
        return Err(QuotaError::TooLarge { key: key.name(), java_type });
    }
    if value.fract() > 1e-6 { Err(QuotaError::Fraction(key.name())) } else { Ok(()) }
}

/// Formats the entries of an entity as a Java map does.
fn format_entity(entity: &RawQuotaEntity) -> String {
    let parts =
        entity.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("null")));
    parts.collect::<Vec<_>>().join(", ")
}
