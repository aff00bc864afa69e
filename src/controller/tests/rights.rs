//! ACLs, SCRAM credentials and client quotas, and what protects the nodes from their records.

use super::*;
use crate::security::*;
use ottla_metadata::SECURITY_FEATURE;
use ottla_protocol::wire::SecretBytes;
use ottla_security::AclOperation;
use ottla_security::acl::{
    AclBinding, AclFilter, PatternFilter, PatternType, Permission, ResourceType,
};
use ottla_security::quota::{QuotaEntity, QuotaKey};
use ottla_security::sasl::{ScramCredential, ScramMechanism};

impl ControllerFixture {
    pub(super) fn with_newest_metadata() -> Self {
        let mut fixture = Self::new(1);
        fixture.set_feature(METADATA_FEATURE, 33);
        fixture
    }

    pub(super) fn change<R: SecurityRequest>(&mut self, request: R) -> ItemResult<R::Response> {
        self.submit(SecurityChange { request, has_free_memory: true })
    }
}

fn message<T>(result: &ItemResult<T>) -> String {
    result.as_ref().err().map(ToString::to_string).unwrap_or_default()
}

fn acl(topic: &str) -> AclBinding {
    AclBinding {
        principal: "User:ann".into(),
        host: "*".into(),
        permission: Permission::Allow,
        operation: AclOperation::Read,
        resource_type: ResourceType::Topic,
        resource_name: topic.into(),
        pattern_type: PatternType::Literal,
    }
}

fn creation(acls: impl IntoIterator<Item = AclBinding>) -> CreateAclsParams {
    CreateAclsParams { acls: acls.into_iter().map(Ok).collect() }
}

fn deletion(filters: impl IntoIterator<Item = AclFilter>) -> DeleteAclsParams {
    DeleteAclsParams { filters: filters.into_iter().map(Ok).collect() }
}

#[test]
fn each_acl_is_validated_by_itself_and_stored_once() {
    let mut fixture = ControllerFixture::with_newest_metadata();
    let with_host = |host: &str| AclBinding { host: host.into(), ..acl("t") };
    #[rustfmt::skip] // columns
    let table = [
        (acl("t"),                                                        ""),
        (acl("t"),                                                        ""),
        (with_host("10.0.0.0/8"),                                         ""),
        (acl(""),                                                         "Invalid empty resource name"),
        (with_host(""),                                                   "Host pattern cannot"),
        (with_host("10.0.0.0/33"),                                        "Invalid CIDR notation"),
        (AclBinding { principal: "zed".into(), ..acl("t") },              "Could not parse principal from `zed`"),
        (AclBinding { resource_type: ResourceType::Cluster, ..acl("t") }, "The only valid name"),
    ];
    for _ in 0..2 {
        let results = fixture.change(creation(table.iter().map(|(acl, _)| acl.clone()))).unwrap();
        for (result, (acl, expected)) in results.iter().zip(&table) {
            let is_expected = result.is_ok() == expected.is_empty();
            assert!(is_expected && message(result).starts_with(expected), "{acl:?}: {result:?}");
        }
        assert_eq!(fixture.image().acls().len(), 2);
    }
}

#[test]
fn every_filter_lists_what_it_selects() {
    let mut fixture = ControllerFixture::with_newest_metadata();
    let prefix = AclBinding { pattern_type: PatternType::Prefixed, ..acl("or") };
    fixture.change(creation([acl("orders"), acl("other"), prefix.clone()])).unwrap();
    let resource_name = Some("orders".into());
    let applying = AclFilter { resource_name, pattern: PatternFilter::Match, ..Default::default() };
    let exact = AclFilter {
        resource_type: Some(ResourceType::Topic),
        pattern: PatternFilter::Exact(PatternType::Literal),
        principal: Some("User:ann".into()),
        host: Some("*".into()),
        operation: Some(AclOperation::Read),
        permission: Some(Permission::Allow),
        ..applying.clone()
    };
    let results = fixture.change(deletion([applying, exact])).unwrap();
    assert_eq!(results, [Ok(vec![prefix, acl("orders")]), Ok(vec![acl("orders")])]);
    let left: Vec<_> = fixture.image().acls().iter().map(|(_, acl)| acl.clone()).collect();
    assert_eq!(left, [acl("other")]);
}

#[test]
fn a_filter_is_compared_only_with_the_acls_of_its_resource_or_of_its_principal() {
    // The square of this is more than one request may compare.
    const COUNT: usize = 2_001;
    let of_user = |n| AclBinding { principal: format!("User:{n}").into(), ..acl("shared") };
    let acls = (0..COUNT).flat_map(|n| [of_user(n), acl(&format!("t{n}"))]);
    let acls: Vec<AclBinding> = acls.collect();
    let mut fixture = ControllerFixture::with_newest_metadata();
    fixture.change(creation(acls.clone())).unwrap();
    let filters = acls.iter().map(|acl| AclFilter {
        resource_name: Some(acl.resource_name.clone()),
        principal: Some(acl.principal.clone()),
        ..AclFilter::default()
    });
    let results = fixture.change(deletion(filters)).unwrap();
    assert!(results.into_iter().eq(acls.into_iter().map(|acl| Ok(vec![acl]))));
    assert_eq!(fixture.image().acls().len(), 0);
}

#[test]
fn an_oversized_request_changes_nothing() {
    let mut fixture = ControllerFixture::with_newest_metadata();
    let long = acl(&"n".repeat(32_767));
    assert_eq!(fixture.change(creation(vec![acl("t"); 10_001])), Err(SecurityError::TooLarge));
    fixture.change(creation([long.clone()])).unwrap();
    let repeats = deletion(vec![AclFilter::default(); 2_000]);
    assert_eq!(fixture.change(repeats), Err(SecurityError::TooLarge));
    fixture.batch_bytes_max = 1_000;
    let beyond_batch = creation([AclBinding { host: "h".into(), ..long }]);
    assert_eq!(fixture.change(beyond_batch), Err(SecurityError::TooLarge));
    assert_eq!(fixture.image().acls().len(), 1);
}

fn upsertion(user: &str, mechanism: i8, iterations: i32) -> CredentialAlteration {
    let [salt, salted_password] = ["salt", "key"].map(|text| SecretBytes(text.into()));
    let credential = Some(NewCredential { iterations, salt, salted_password });
    CredentialAlteration { user: user.into(), mechanism, credential }
}

fn removal(user: &str, mechanism: i8) -> CredentialAlteration {
    CredentialAlteration { user: user.into(), mechanism, credential: None }
}

#[test]
fn credentials_follow_kafkas_rules() {
    let mut fixture = ControllerFixture::with_newest_metadata();
    #[rustfmt::skip] // columns
    let table = [
        (vec![upsertion("ann", 1, 4096)],                          None),
        (vec![upsertion("ann", 2, 16384)],                         None),
        (vec![removal("ann", 1)],                                  None),
        (vec![removal("ann", 1)],                                  Some(ScramError::NotFound)),
        (vec![upsertion("", 1, 4096)],                             Some(ScramError::EmptyName)),
        (vec![upsertion("bob", 3, 4096)],                          Some(ScramError::UnknownMechanism)),
        (vec![upsertion("bob", 1, 4095)],                          Some(ScramError::TooFewIterations)),
        (vec![upsertion("bob", 1, 16385)],                         Some(ScramError::TooManyIterations)),
        (vec![upsertion("bob", 1, 4096), upsertion("bob", 2, 4096)], Some(ScramError::DuplicateUser)),
        (vec![removal("ann", 2), upsertion("ann", 1, 4096)],       Some(ScramError::DuplicateUser)),
    ];
    for (alterations, error) in table {
        let expected = (alterations[0].user.clone(), error.map_or(Ok(()), |it| Err(it.into())));
        assert_eq!(fixture.change(AlterCredentialsParams { alterations }), Ok(vec![expected]));
    }
    let mechanism = ScramMechanism::Sha512;
    let expected = ScramCredential::from_salted_password(mechanism, b"key", "salt".into(), 16384);
    assert_eq!(**fixture.image().scram_credential("ann", mechanism).unwrap(), expected);
    assert_eq!(fixture.image().scram_users().count(), 1);

    fixture.set_feature(METADATA_FEATURE, 10);
    let results = fixture.change(AlterCredentialsParams { alterations: vec![removal("ann", 2)] });
    assert_eq!(results.unwrap()[0].1, Err(ScramError::Unsupported.into()));
}

/// `entity` is written as `user=ann,client-id`, where a type without a name is the default.
fn quota(entity: &str, values: &[(&str, Option<f64>)]) -> AlterQuotasParams {
    let parts = entity.split_terminator(',').map(|part| match part.split_once('=') {
        Some((entity_type, name)) => (entity_type.into(), Some(name.into())),
        None => (part.into(), None),
    });
    let values = values.iter().map(|(key, value)| ((*key).into(), *value)).collect();
    AlterQuotasParams {
        alterations: vec![QuotaAlteration { entity: parts.collect(), values }],
        unknown_hosts: ["nowhere".into()].into(),
        validate_only: false,
    }
}

const BYTES: &str = "producer_byte_rate";

#[test]
fn quotas_follow_kafkas_rules() {
    const CONNECTIONS: &str = "connection_creation_rate";
    #[rustfmt::skip] // columns
    let table = [
        ("user=ann,client-id", BYTES,                1e3,      ""),
        ("client-id=c",        "request_percentage", 0.5,      ""),
        ("ip",                 CONNECTIONS,          1.0,      ""),
        ("",                   BYTES,                1.0,      "Invalid empty client quota entity"),
        ("group=g",            BYTES,                1.0,      "Unhandled client quota entity type: group"),
        ("user=",              BYTES,                1.0,      "Empty user not supported"),
        ("ip,user",            BYTES,                1.0,      "Invalid quota entity combination"),
        ("ip=nowhere",         CONNECTIONS,          1.0,      "nowhere is not a valid IP"),
        ("ip",                 BYTES,                1.0,      "Invalid configuration key producer_byte_rate"),
        ("user",               CONNECTIONS,          1.0,      "Invalid configuration key connection"),
        ("user",               BYTES,                0.0,      "Quota producer_byte_rate must be greater"),
        ("user",               BYTES,                f64::NAN, "Quota producer_byte_rate must be a finite"),
        ("user",               BYTES,                1.5,      "producer_byte_rate cannot be a fractional"),
        ("ip",                 CONNECTIONS,          3e9,      "Proposed value for connection_creation_rate"),
    ];
    for (entity, key, value, expected) in table {
        let mut fixture = ControllerFixture::with_newest_metadata();
        let results = fixture.change(quota(entity, &[(key, Some(value))])).unwrap();
        assert!(message(&results[0].1).starts_with(expected), "{entity} {key}: {results:?}");
        assert_eq!(fixture.image().quotas().iter().count(), usize::from(expected.is_empty()));
    }
}

#[test]
fn an_entity_changes_wholly_or_not_at_all() {
    let mut fixture = ControllerFixture::with_newest_metadata();
    let valid = quota("user", &[(BYTES, Some(2.0))]);
    let alterations = [valid.alterations.clone(), valid.alterations.clone()].concat();
    let end_offset = fixture.end_offset();
    for params in [
        quota("user", &[(BYTES, Some(2.0)), ("unknown", Some(1.0))]),
        quota("user", &[(BYTES, Some(2.0)), (BYTES, None)]),
        quota("user", &[(BYTES, None), ("unknown", None)]),
        AlterQuotasParams { alterations, ..valid.clone() },
        AlterQuotasParams { validate_only: true, ..valid },
    ] {
        assert_eq!(fixture.change(params).unwrap().len(), 1);
        assert_eq!(fixture.end_offset(), end_offset);
    }
}

#[test]
fn without_free_memory_only_what_exists_can_change() {
    fn change<R: SecurityRequest>(fixture: &mut ControllerFixture, request: R) -> ItemResult {
        fixture.submit(SecurityChange { request, has_free_memory: false }).map(drop)
    }
    let fixture = &mut ControllerFixture::with_newest_metadata();
    let user = |name| AlterCredentialsParams { alterations: vec![upsertion(name, 1, 4096)] };
    fixture.change(creation([acl("t")])).unwrap();
    fixture.change(user("ann")).unwrap();
    fixture.change(quota("user", &[(BYTES, Some(1.0))])).unwrap();

    let rejected = Err(SecurityError::NoMemory);
    assert_eq!(change(fixture, creation([acl("u")])), rejected);
    assert_eq!(change(fixture, user("bob")), rejected);
    assert_eq!(change(fixture, quota("user=bob", &[(BYTES, Some(1.0))])), rejected);

    assert_eq!(change(fixture, deletion([AclFilter::default()])), Ok(()));
    assert_eq!(change(fixture, user("ann")), Ok(()));
    assert_eq!(change(fixture, quota("user", &[(BYTES, Some(2.0))])), Ok(()));
    let values = fixture.image().quotas().values(&QuotaEntity::User(None));
    assert_eq!(values.get(QuotaKey::ProducerByteRate), Some(2.0));
}

#[test]
fn the_first_acl_raises_the_security_level_for_good() {
    let mut fixture = ControllerFixture::with_newest_metadata();
    assert_eq!(fixture.image().feature_level(SECURITY_FEATURE), 0);
    assert_eq!(fixture.change(creation([acl("t")])), Ok(vec![Ok(())]));
    assert_eq!(fixture.image().feature_level(SECURITY_FEATURE), 1);
    let update = FeatureUpdate { feature: SECURITY_FEATURE.into(), level: 0, upgrade_type: 3 };
    let downgrade = UpdateFeaturesParams { updates: vec![update], ..Default::default() };
    assert_eq!(code_and_message(&fixture.submit(downgrade)).0, 95);
}

#[test]
fn a_cluster_that_is_formatted_with_users_begins_at_the_security_level() {
    let credential =
        ScramCredential::from_salted_password(ScramMechanism::Sha256, b"key", vec![], 4096);
    let users = [ottla_metadata::credential_record("ann", ScramMechanism::Sha256, &credential)];
    let mut fixture = ControllerFixture::new(0);
    fixture.replay(&bootstrap(Some(&registration(1, 1)), 1, &default_feature_levels(), &users));
    assert_eq!(fixture.image().feature_level(SECURITY_FEATURE), 1);
    assert_eq!(fixture.image().scram_users().count(), 1);
    assert_eq!(fixture.broker(1).epoch, fixture.end_offset() - 1);
}
