//! The quotas that are set in a cluster, and which of them applies to a client.

use std::sync::Arc;

use imbl::OrdMap;

/// What a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// Bytes of Produce requests per second.
    ProducerByteRate,
    /// Bytes of Fetch responses per second.
    ConsumerByteRate,
    /// The share of one thread's time, where 100 is all of it.
    RequestPercentage,
    /// Partitions created or deleted per second.
    ControllerMutationRate,
    /// New connections per second. It is the only key for addresses, and for nothing else.
    ConnectionCreationRate,
}

impl QuotaKey {
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// The name in requests and records.
    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }
}

/// The type of one part of an entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntityType {
    User,
    ClientId,
    Ip,
}

impl EntityType {
    pub const ALL: [Self; 3] = [Self::User, Self::ClientId, Self::Ip];

    /// The name in requests and records.
    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|entity_type| entity_type.name() == name)
    }
}

/// A user's name, a client id or a host. `None` is the default, as null is on the wire.
pub type EntityName = Option<Arc<str>>;

/// Whom a quota is set for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaEntity {
    User(EntityName),
    ClientId(EntityName),
    UserAndClientId {
        user: EntityName,
        client_id: EntityName,
    },
    /// An address or a host name, as it was written.
    Ip(EntityName),
}

impl QuotaEntity {
    /// Joins the parts that a request or a record lists. Returns `None` if there is none, if a type
    /// occurs twice, or if an address is combined with anything.
    pub fn from_parts(parts: impl IntoIterator<Item = (EntityType, EntityName)>) -> Option<Self> {
        let mut names: [Option<EntityName>; 3] = Default::default();
        for (entity_type, name) in parts {
            if names[entity_type as usize].replace(name).is_some() {
                return None;
            }
        }
        match names {
            [Some(user), None, None] => Some(Self::User(user)),
            [None, Some(client_id), None] => Some(Self::ClientId(client_id)),
            [Some(user), Some(client_id), None] => Some(Self::UserAndClientId { user, client_id }),
            [None, None, Some(host)] => Some(Self::Ip(host)),
            _ => None,
        }
    }

    /// The name in the part of this type, if the entity has such a part.
    pub fn part(&self, entity_type: EntityType) -> Option<&EntityName> {
        match (self, entity_type) {
            (Self::User(name) | Self::UserAndClientId { user: name, .. }, EntityType::User)
            | (
                Self::ClientId(name) | Self::UserAndClientId { client_id: name, .. },
                EntityType::ClientId,
            )
            | (Self::Ip(name), EntityType::Ip) => Some(name),
            _ => None,
        }
    }

    /// The inverse of [`Self::from_parts`]. A user comes before a client id.
    pub fn parts(&self) -> impl Iterator<Item = (EntityType, &EntityName)> {
        let types = EntityType::ALL.into_iter();
        types.filter_map(|entity_type| Some((entity_type, self.part(entity_type)?)))
    }
}

/// The quotas of one entity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QuotaValues {
    /// Indexed by key. The bits of a value have an equality, which an image needs.
    bits: [Option<u64>; QuotaKey::ALL.len()],
}

impl QuotaValues {
    pub fn get(&self, key: QuotaKey) -> Option<f64> {
        self.bits[key as usize].map(f64::from_bits)
    }

    pub fn iter(self) -> impl Iterator<Item = (QuotaKey, f64)> {
        QuotaKey::ALL.into_iter().filter_map(move |key| Some((key, self.get(key)?)))
    }
}

/// All quotas of a cluster. Clones share their data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuotaTable {
    /// Every entity here has at least one value.
    entities: OrdMap<QuotaEntity, QuotaValues>,
    /// How many entities have a value for each key.
    counts: [usize; QuotaKey::ALL.len()],
}

impl QuotaTable {
    pub fn set(&mut self, entity: QuotaEntity, key: QuotaKey, value: f64) {
        let mut values = self.values(&entity);
        if values.bits[key as usize].replace(value.to_bits()).is_none() {
            self.counts[key as usize] += 1;
        }
        self.entities.insert(entity, values);
    }

    pub fn remove(&mut self, entity: &QuotaEntity, key: QuotaKey) {
        let mut values = self.values(entity);
        if values.bits[key as usize].take().is_none() {
            return;
        }
        self.counts[key as usize] -= 1;
        if values == QuotaValues::default() {
            self.entities.remove(entity);
        } else {
            self.entities.insert(entity.clone(), values);
        }
    }

    /// The quotas that are set for exactly this entity, possibly none.
    pub fn values(&self, entity: &QuotaEntity) -> QuotaValues {
        self.entities.get(entity).copied().unwrap_or_default()
    }

    /// The entities that have a quota, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &QuotaValues)> {
        self.entities.iter()
    }

    /// The entities of addresses, in order.
    pub fn addresses(&self) -> impl Iterator<Item = (&QuotaEntity, &QuotaValues)> {
        self.entities.range(QuotaEntity::Ip(None)..)
    }

    /// Whether this is an unchanged clone of `other`. It takes constant time, unlike `==`.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        self.entities.ptr_eq(&other.entities)
    }

    /// Whether any entity has a quota for `key`.
    pub fn has(&self, key: QuotaKey) -> bool {
        self.counts[key as usize] > 0
    }

    /// The quota for `key` that applies to a client, and the entity that it is set for. The most
    /// specific one wins, even if it is looser.
    pub(super) fn applicable(
        &self,
        user: &Arc<str>,
        client_id: &Arc<str>,
        key: QuotaKey,
    ) -> Option<(QuotaEntity, f64)> {
        let find = |entity| self.values(&entity).get(key).map(|value| (entity, value));
        let client_ids = || [Some(client_id), None].into_iter().map(Option::<&Arc<str>>::cloned);
        let for_user = |user: Option<&Arc<str>>| {
            let pair = |client_id| QuotaEntity::UserAndClientId { user: user.cloned(), client_id };
            client_ids().map(pair).find_map(find).or_else(|| find(QuotaEntity::User(user.cloned())))
        };
        for_user(Some(user))
            .or_else(|| for_user(None))
            .or_else(|| client_ids().map(QuotaEntity::ClientId).find_map(find))
    }
}
