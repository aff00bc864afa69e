//! Decisions, against Kafka's rules written out and against a model that scans every ACL.

use std::hint::black_box;
use std::sync::{Arc, Mutex};

use uuid::Uuid;

use super::*;
use crate::AclOperation::{self, *};
use crate::{Authorizer, ClientIdentity, Principal, Resource};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Random};
use ottla_protocol::api::ApiKey;

/// Reads `ALLOW User:a * READ t`, for topics. A name that ends in `…` is a prefix.
fn acl(text: &str) -> AclBinding {
    fn named<T: Copy + ToString>(values: &[T], name: &str) -> T {
        *values.iter().find(|value| value.to_string() == name).unwrap()
    }
    let words: Vec<&str> = text.split(' ').collect();
    let prefix = words[4].strip_suffix('…');
    AclBinding {
        permission: named(Permission::VALUES, words[0]),
        principal: words[1].into(),
        host: words[2].into(),
        operation: named(AclOperation::VALUES, words[3]),
        resource_type: ResourceType::Topic,
        resource_name: prefix.unwrap_or(words[4]).into(),
        pattern_type: if prefix.is_some() { PatternType::Prefixed } else { PatternType::Literal },
    }
}

fn set_of(acls: impl IntoIterator<Item = AclBinding>) -> AclSet {
    let mut set = AclSet::default();
    (1..).zip(acls).for_each(|(id, acl)| set.insert(Uuid::from_u128(id), acl));
    set
}

fn authorizer(acls: &AclSet, allows_if_no_acl: bool) -> StandardAuthorizer {
    let authorizer = StandardAuthorizer::new(["User:admin"], allows_if_no_acl, Clock::simulated(0));
    authorizer.set_acls(acls);
    authorizer
}

fn client(principal: &str, host: &str) -> ClientIdentity {
    ClientIdentity { principal: Principal::parse(principal).unwrap(), host: host.parse().unwrap() }
}

#[tokio::test(start_paused = true)]
async fn announced_acls_withdraw_rights_at_once_and_grant_them_only_when_they_are_set() {
    let writers = |names: [&str; 2]| set_of(names.map(|it| acl(&format!("ALLOW {it} * WRITE t"))));
    let authorizer = authorizer(&writers(["User:old", "User:both"]), false);
    let decisions = || {
        ["User:old", "User:both", "User:new"].map(|name| {
            let client = client(name, "::1");
            let is_allowed = authorizer.allows(&client, Write, Resource::Topic("t"));
            assert_eq!(authorizer.allows_writing_any_topic(&client), is_allowed, "{name}");
            is_allowed
        })
    };
    let newer = writers(["User:both", "User:new"]);
    authorizer.announce_acls(&newer);
    assert_eq!(decisions(), [false, true, false]);
    authorizer.set_acls(&newer);
    assert_eq!(decisions(), [false, true, true]);
}

#[tokio::test(start_paused = true)]
async fn decisions_follow_kafkas_rules() {
    #[rustfmt::skip]
    let table: &[(&[&str], &str, AclOperation, &str, bool)] = &[
        (&["ALLOW User:a * READ t"],                          "User:a",     Describe,        "t",  true),
        (&["ALLOW User:a * READ t"],                          "User:A",     Read,            "t",  false),
        (&["ALLOW User:a * READ t"],                          "Group:a",    Read,            "t",  false),
        (&["ALLOW User:* * READ t"],                          "Group:a",    Read,            "t",  true),
        (&["ALLOW Group:* * READ t"],                         "Group:a",    Read,            "t",  false),
        (&["ALLOW User:a * READ t"],                          "User:a",     Read,            "tt", false),
        (&["ALLOW User:a * CREATE t"],                        "User:a",     Describe,        "t",  false),
        (&["ALLOW User:a * ALTER_CONFIGS t"],                 "User:a",     DescribeConfigs, "t",  true),
        (&["ALLOW User:a * READ t", "DENY User:a * DESCRIBE t"], "User:a",  Read,            "t",  true),
        (&["ALLOW User:a * ALL t", "DENY User:a * READ t"],   "User:a",     Describe,        "t",  true),
        (&["ALLOW User:a * READ st", "DENY User:a * READ s…"], "User:a",    Read,            "st", false),
        (&["ALLOW User:a * READ *"],                          "User:a",     Read,            "t",  true),
        (&["ALLOW User:a * READ *…"],                         "User:a",     Read,            "t",  false),
        (&["ALLOW User:a * READ *…"],                         "User:a",     Read,            "*t", true),
        (&["DENY User:admin * ALL *"],                        "User:admin", Write,           "t",  true),
        (&[],                                                 "Group:admin", Write,          "t",  false),
    ];
    for &(acls, principal, operation, topic, expected) in table {
        let authorizer = authorizer(&set_of(acls.iter().map(|text| acl(text))), false);
        let actual =
            authorizer.allows(&client(principal, "::1"), operation, Resource::Topic(topic));
        assert_eq!(actual, expected, "{principal} {operation} {topic} with {acls:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_is_an_address_as_java_prints_it_or_a_network() {
    #[rustfmt::skip]
    let table = [
        ("127.0.0.1",       "127.0.0.1",        true),
        ("127.0.0.1",       "::ffff:127.0.0.1", true),
        ("localhost",       "127.0.0.1",        false),
        ("0:0:0:0:0:0:0:1", "::1",              true),
        ("::1",             "::1",              false),
        ("10.1.2.3/16",     "10.1.255.255",     true),
        ("10.1.0.0/16",     "10.2.0.0",         false),
        ("0.0.0.0/0",       "10.2.0.0",         true),
        ("0.0.0.0/0",       "::1",              false),
        ("fd00::/8",        "fdab::1",          true),
        ("10.0.0.0/33",     "10.0.0.0",         false),
    ];
    for (host, address, expected) in table {
        let authorizer = authorizer(&set_of([acl(&format!("ALLOW User:a {host} READ t"))]), false);
        let actual = authorizer.allows(&client("User:a", address), Read, Resource::Topic("t"));
        assert_eq!(actual, expected, "{address} in {host}");
    }
}

const NAMES: [&str; 10] = ["a", "ab", "abc", "abd", "b", "*", "*a", "é", "è", "hard"];

fn pick<T: Copy>(random: &Random, values: &[T]) -> T {
    values[random.below(values.len() as u64) as usize]
}

fn random_acl(random: &Random) -> AclBinding {
    AclBinding {
        resource_name: pick(random, &NAMES).into(),
        resource_type: pick(
            random,
            &[ResourceType::Topic, ResourceType::Topic, ResourceType::Group],
        ),
        pattern_type: pick(random, PatternType::VALUES),
        principal: pick(random, &["User:a", "User:a", "User:b", "User:*"]).into(),
        host: pick(random, &["*", "*", "10.0.0.1", "10.0.0.0/8", "10.0.0.2/8", "name"]).into(),
        operation: pick(random, &[All, Read, Write, Write, Describe]),
        permission: pick(random, &[Permission::Allow, Permission::Allow, Permission::Deny]),
    }
}

/// Kafka's decisions for the ACLs of [`random_acl`], without an index.
struct Model<'a> {
    acls: Vec<&'a AclBinding>,
    client: &'a ClientIdentity,
    allows_if_no_acl: bool,
}

impl Model<'_> {
    fn is_for_client(&self, acl: &AclBinding) -> bool {
        let host = self.client.host.to_string();
        ["User:*", &self.client.principal.to_string()].contains(&&*acl.principal)
            && (["*", &host].contains(&&*acl.host)
                || acl.host.ends_with("/8") && host.starts_with("10."))
    }

    fn allows(&self, wanted: AclOperation, name: &str) -> bool {
        let covering = self.acls.iter().filter(|acl| match acl.pattern_type {
            PatternType::Literal => [name, "*"].contains(&&*acl.resource_name),
            PatternType::Prefixed => name.starts_with(&*acl.resource_name),
        });
        let has = |permission, operations: &[AclOperation]| {
            let mut acls = covering.clone().filter(|acl| self.is_for_client(acl));
            acls.any(|acl| acl.permission == permission && operations.contains(&acl.operation))
        };
        if covering.clone().next().is_none() {
            return self.allows_if_no_acl;
        }
        !has(Permission::Deny, &[wanted, All])
            && (has(Permission::Allow, &[wanted, All])
                || wanted == Describe && has(Permission::Allow, &[Read, Write]))
    }

    /// `Authorizer.authorizeByResourceType`.
    fn allows_writing_any_topic(&self) -> bool {
        let acls = self.acls.iter().filter(|acl| [Write, All].contains(&acl.operation));
        let (allowed, denied): (Vec<&AclBinding>, Vec<&AclBinding>) = acls
            .filter(|acl| self.is_for_client(acl))
            .partition(|acl| acl.permission == Permission::Allow);
        let is_literal = |acl: &AclBinding| acl.pattern_type == PatternType::Literal;
        let is_wildcard = |acl: &AclBinding| is_literal(acl) && *acl.resource_name == *"*";
        let outweighs = |deny: &AclBinding, allow: &AclBinding| match is_literal(deny) {
            _ if is_wildcard(deny) || is_wildcard(allow) => is_wildcard(deny),
            true => is_literal(allow) && deny.resource_name == allow.resource_name,
            false => allow.resource_name.starts_with(&*deny.resource_name),
        };
        self.allows(Write, "hardcode")
            || allowed.iter().any(|allow| !denied.iter().any(|deny| outweighs(deny, allow)))
    }
}

#[tokio::test(start_paused = true)]
async fn decisions_equal_those_of_a_scan_while_acls_come_and_go() {
    let clients = [client("User:a", "10.0.0.1"), client("User:b", "11.0.0.1")];
    for seed in 0..12 {
        let (random, mut set) = (Random::seeded(seed), AclSet::default());
        let mut versions = Vec::new();
        for _ in 0..50 {
            let id = Uuid::from_u128(random.below(4 + seed).into());
            match random.below(8) {
                0 | 1 => set.remove(id),
                2 => set.clone().iter().take(1).for_each(|(_, acl)| set.insert(id, acl.clone())),
                _ => set.insert(id, random_acl(&random)),
            }
            versions.push(set.clone());
        }
        // Each version is checked only now, to show that later changes have left it alone.
        for (set, client) in versions.iter().zip(clients.iter().cycle()) {
            let acls = set.iter().map(|(_, acl)| acl);
            let acls = acls.filter(|acl| acl.resource_type == ResourceType::Topic).collect();
            let model = Model { acls, client, allows_if_no_acl: seed % 3 == 0 };
            let authorizer = authorizer(set, model.allows_if_no_acl);
            for name in NAMES.into_iter().chain(["", "abcd", "c", "éa"]) {
                for operation in [Read, Write, Describe] {
                    let actual = authorizer.allows(client, operation, Resource::Topic(name));
                    assert_eq!(actual, model.allows(operation, name), "{operation} {name} {set:?}");
                }
            }
            let actual = authorizer.allows_writing_any_topic(client);
            assert_eq!(actual, model.allows_writing_any_topic(), "{client:?} {set:?}");
        }
    }
}

#[test]
fn a_filter_finds_what_bears_a_name_or_what_applies_to_it() {
    let names = ["a", "ab", "ab…", "a…", "abc", "*", "b…"];
    let set = set_of(names.map(|name| acl(&format!("ALLOW User:a * READ {name}"))));
    for (pattern, name, expected) in [
        (PatternFilter::Any, Some("ab"), "ab ab"),
        (PatternFilter::Match, Some("ab"), "* a ab ab"),
        (PatternFilter::Exact(PatternType::Literal), Some("ab"), "ab"),
        (PatternFilter::Exact(PatternType::Prefixed), None, "a ab b"),
    ] {
        let filter =
            AclFilter { pattern, resource_name: name.map(Arc::from), ..Default::default() };
        let found: Vec<&str> = set.matching(&filter).map(|(_, acl)| &*acl.resource_name).collect();
        assert_eq!(found.join(" "), expected, "{filter:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_decision_allocates_nothing() {
    let acls = (0..100).flat_map(|n| {
        [format!("ALLOW User:{n} * READ t"), format!("ALLOW User:7 10.0.0.{n} WRITE t-{n}…")]
    });
    let authorizer = authorizer(&set_of(acls.map(|text| acl(&text))), true);
    let client = client("User:7", "10.0.0.42");
    let decide = || {
        for name in ["t", "t-42-orders", "other"] {
            black_box(authorizer.allows(&client, Write, Resource::Topic(name)));
        }
    };
    decide(); // A thread's first use of an `ArcSwap` allocates.
    assert_eq!(allocation_counter::measure(decide).count_total, 0);
}

#[test]
fn deeply_nested_prefixes_need_no_stack() {
    let mut trie = super::trie::Trie::<bool>::default();
    let name = "a".repeat(1_000);
    (1..=name.len()).for_each(|length| trie.update(&name[..length], |value| *value = true));
    assert_eq!(trie.prefixes(&name).filter(|(_, value)| **value).count(), name.len());
    std::thread::scope(|scope| {
        let small_stack = std::thread::Builder::new().stack_size(32 << 10);
        small_stack.spawn_scoped(scope, move || drop(trie)).unwrap();
    });
}

#[derive(Clone, Default)]
pub(crate) struct LogText(pub Arc<Mutex<Vec<u8>>>);

impl std::io::Write for LogText {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        lock(&self.0).write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn denials_are_logged_escaped_and_at_a_limited_rate() {
    let log = LogText::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
    let _default = tracing::subscriber::set_default(subscriber);
    let (authorizer, client) = (authorizer(&AclSet::default(), false), client("User:a", "::1"));
    let forged = Resource::Group("g\" rule=x\n\x1b[2J");
    authorizer.allows(&client, Read, Resource::Topic("listed"));
    for _ in 0..150 {
        authorizer.authorize(&client, Read, forged, ApiKey::JoinGroup);
    }
    tokio::time::advance(std::time::Duration::from_secs(10)).await;
    authorizer.authorize(&client, Read, forged, ApiKey::JoinGroup);
    let text = String::from_utf8(lock(&log.0).clone()).unwrap();
    assert_eq!(text.lines().count(), 101);
    assert!(text.ends_with("suppressed=50\n"), "{text}");
    assert!(text.contains(r#""g\" rule=x\n\u{1b}[2J""#) && !text.contains("listed"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_no_allow_applies_to_may_do_nothing() {
    let may_do_anything = |acls: &AclSet, principal, allows_if_no_acl| {
        authorizer(acls, allows_if_no_acl).may_allow_anything(&client(principal, "::1"))
    };
    let texts = ["ALLOW User:a * READ t", "DENY User:a * ALL u", "ALLOW User:b 10.0.0.1 READ t"];
    let mut acls = set_of(texts.map(acl));
    assert!(may_do_anything(&acls, "User:a", false) && may_do_anything(&acls, "User:admin", false));
    assert!(!may_do_anything(&acls, "User:b", false) && may_do_anything(&acls, "User:b", true));
    acls.remove(Uuid::from_u128(1));
    assert!(!may_do_anything(&acls, "User:a", false));
}
