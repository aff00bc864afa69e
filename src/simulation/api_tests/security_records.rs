//! The APIs for ACLs, SCRAM credentials, delegation tokens and client quotas, and that what they
//! store outlasts a crash.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;

use super::*;
use crate::testing::{Ending, Settings};
use ottla_net::Reply;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::describe_client_quotas_request::ComponentData;
use ottla_protocol::messages::*;
use ottla_protocol::peer::{PeerRequest, read_response, write_request};

const SECURED: Settings<'_> = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("delegation.token.secret.key", "key"),
];

/// Allows `principal` to read the topic `t`.
fn acl(principal: &str) -> AclCreation {
    AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("t"))
        .with_principal(text(principal))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3)
}

fn creation(acls: &[AclCreation]) -> CreateAclsRequest {
    CreateAclsRequest::default().with_creations(acls.to_vec())
}

fn all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1)
}

/// Sets a quota of 5 for each entity. A part without a name is the default.
fn quotas(entities: &[&[(&str, Option<&str>)]]) -> AlterClientQuotasRequest {
    let entries = entities.iter().map(|parts| {
        let is_address = parts[0].0 == "ip";
        let key = if is_address { "connection_creation_rate" } else { "consumer_byte_rate" };
        let parts = parts.iter().map(|(entity_type, name)| {
            EntityData::default()
                .with_entity_type(text(entity_type))
                .with_entity_name(name.map(text))
        });
        let operation = OpData::default().with_key(text(key)).with_value(5.0);
        EntryData::default().with_entity(parts.collect()).with_ops(vec![operation])
    });
    AlterClientQuotasRequest::default().with_entries(entries.collect())
}

/// Sends `request` as a broker does for `User:bob`.
async fn forward<R: PeerRequest>(node: &Node, request: &R, version: i16) -> R::Response {
    let mut frame = BytesMut::new();
    write_request(request, version, 0, "client", &mut frame).unwrap();
    let envelope = EnvelopeRequest {
        request_data: frame.freeze(),
        request_principal: Some(Bytes::from_static(b"\0\0\x05User\x04bob\0\0")),
        client_host_address: Bytes::from_static(&[127, 0, 0, 1]),
    };
    let response = controller_client(node).call_as_node(&envelope).await;
    read_response::<R>(response.response_data.unwrap(), version).unwrap().1
}

#[test]
fn everything_that_was_acknowledged_outlasts_a_crash() {
    let mut host = TestHost::new();
    let store = async |node: &Node| {
        let client = DispatchClient::unrestricted(node);
        client.call(&creation(&[acl("User:ann"), acl("User:bob")]), 3).await;
        client.call(&quotas(&[&[("user", None)]]), 1).await;
        let user = ScramCredentialUpsertion::default().with_name(text("ann")).with_mechanism(2);
        let user = user.with_iterations(8192).with_salted_password("key".into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
        client.call(&request, 0).await;
        forward(node, &CreateDelegationTokenRequest::default(), 1).await
    };
    let token = host.start(SECURED, store, Ending::Kill).unwrap();
    assert_eq!((token.principal_name.as_str(), token.hmac.len()), ("bob", 64));

    let check = async |node: &Node| {
        let client = DispatchClient::unrestricted(node);
        assert_eq!(client.call(&all_acls(), 3).await.resources[0].acls.len(), 2);
        let quotas = client.call(&DescribeClientQuotasRequest::default(), 1).await;
        assert_eq!(quotas.entries.unwrap()[0].values[0].value, 5.0);
        let users = ["ann", "bob", "eve", "eve"].map(|it| UserName::default().with_name(text(it)));
        let request = DescribeUserScramCredentialsRequest::default().with_users(Some(users.into()));
        let users = client.call(&request, 0).await.results;
        assert_eq!(users.iter().map(|it| it.error_code).collect::<Vec<_>>(), [0, 91, 92]);
        assert_eq!(users[0].credential_infos[0].iterations, 8192);
        let renewal = RenewDelegationTokenRequest::default().with_hmac(token.hmac.clone());
        assert_eq!(forward(node, &renewal, 2).await.error_code, 0);

        let request = ApiVersionsRequest {
            client_software_name: text("test"),
            client_software_version: text("1"),
            ..Default::default()
        };
        let features = format!("{:?}", client.call_as_node(&request).await);
        assert!(features.contains("metadata.version") && !features.contains("ottla"), "{features}");
    };
    host.start(SECURED, check, Ending::Kill).unwrap();
}

#[test]
fn an_anonymous_client_of_a_plain_node_learns_why_it_is_not_served() {
    with_node(async |node| {
        #[rustfmt::skip] // columns
        let table = [(17, 34), (36, 34), (29, 54), (38, 64), (39, 64), (40, 64), (41, 64)];
        for client in [DispatchClient::unrestricted(node), controller_client(node)] {
            let acls = client.call(&creation(&[acl("User:ann")]), 3).await;
            let codes = [
                (17, client.call(&SaslHandshakeRequest::default(), 1).await.error_code),
                (36, client.call(&SaslAuthenticateRequest::default(), 2).await.error_code),
                (29, client.call(&all_acls(), 3).await.error_code),
                (38, client.call(&CreateDelegationTokenRequest::default(), 3).await.error_code),
                (39, client.call(&RenewDelegationTokenRequest::default(), 2).await.error_code),
                (40, client.call(&ExpireDelegationTokenRequest::default(), 2).await.error_code),
                (41, client.call(&DescribeDelegationTokenRequest::default(), 3).await.error_code),
            ];
            assert_eq!((codes, acls.results[0].error_code), (table, 54));
        }
        assert_eq!(forward(node, &CreateDelegationTokenRequest::default(), 3).await.error_code, 61);
    });
}

#[test]
fn an_invalid_code_fails_its_acl_the_request_or_the_connection() {
    let test = async |node: &Node| {
        let client = DispatchClient::unrestricted(node);
        let with_operation = |code| creation(&[acl("User:a").with_operation(code), acl("User:a")]);
        for (operation, expected) in [(99, [42, 0]), (1, [-1, -1])] {
            let results = client.call(&with_operation(operation), 3).await.results;
            assert_eq!([results[0].error_code, results[1].error_code], expected);
        }
        assert!(matches!(client.send(&with_operation(0), 3).await, Reply::Close(_)));
        assert!(matches!(client.send(&all_acls().with_operation(0), 3).await, Reply::Close(_)));
    };
    TestHost::new().start(SECURED, test, Ending::Kill).unwrap();
}

#[test]
fn a_quota_filter_selects_by_the_parts_of_an_entity() {
    with_node(async |node| {
        let client = DispatchClient::unrestricted(node);
        let (ann, app) = (("user", Some("ann")), ("client-id", Some("app")));
        let request =
            quotas(&[&[ann], &[ann, app], &[("user", None)], &[("ip", Some("localhost"))]]);
        assert!(client.call(&request, 1).await.entries.iter().all(|it| it.error_code == 0));
        #[rustfmt::skip] // columns
        let table = [
            // type, match type and name            strict  entities
            (vec![],                                    false, Ok(4)),
            (vec![("user", 0, Some("ann"))],            false, Ok(2)),
            (vec![("user", 0, Some("ann"))],            true,  Ok(1)),
            (vec![("user", 1, None)],                   false, Ok(1)),
            (vec![("user", 2, None)],                   false, Ok(3)),
            (vec![("user", 3, None)],                   false, Err(42)),
            (vec![("group", 2, None)],                  false, Err(35)),
            (vec![("ip", 2, None), ("user", 2, None)],  false, Err(42)),
        ];
        for (filter, strict, expected) in table {
            let components = filter.iter().map(|(entity_type, match_type, name)| {
                let component = ComponentData::default().with_entity_type(text(entity_type));
                component.with_match_type(*match_type).with_match(name.map(text))
            });
            let request = DescribeClientQuotasRequest::default().with_strict(strict);
            let response = client.call(&request.with_components(components.collect()), 1).await;
            let count = response.entries.map(|it| it.len()).ok_or(response.error_code);
            assert_eq!(count, expected, "{filter:?}");
        }
    });
}
