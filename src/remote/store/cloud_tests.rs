//! What is sent to a cloud's store, and what an operator is told. The network is simulated.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use uuid::Uuid;

use super::answer::Answer;
use super::errors::BucketAddress;
use super::settings::Settings;
use super::*;
use crate::Bucket;
use ottla_base::env::Env;
use ottla_config::StartupSources;

/// Every secret in these tests contains this. It is valid Base64.
const SECRET: &str = "hush";
const S3_KEY: &str = "AWS_ACCESS_KEY_ID=id,AWS_SECRET_ACCESS_KEY=hush";
const S3: &str =
    "AWS_ACCESS_KEY_ID=id,AWS_SECRET_ACCESS_KEY=hush,AWS_ENDPOINT_URL=http://localhost:9";
const AZURE: &str = "azure.account=a,azure.account.key=hush,azure.endpoint=http://localhost:9";
const GCS: &str = "gcs.key.location=/emulator.json,gcs.endpoint=http://localhost:9";
/// The library signs nothing with such a key file.
const EMULATOR_KEY: &str =
    r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;

/// `pairs` has variables, and settings without `ottla.remote.`. The first of a name counts.
fn open(url: &str, pairs: &str, env: &Env) -> Result<Arc<dyn Store>, String> {
    let pairs: Vec<_> = pairs.split(',').filter_map(|pair| pair.split_once('=')).collect();
    let mut sources = StartupSources::default();
    for (name, value) in pairs.iter().rev().filter(|it| it.0.starts_with(char::is_lowercase)) {
        sources.arguments.push((String::new(), format!("ottla.remote.{name}"), value.to_string()));
    }
    let (config, _) = ottla_config::load(&sources).unwrap();
    let variable = |name: &str| pairs.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
    Settings { keys: &config.remote, variables: &variable, env }.open(url)
}

/// Why the store cannot be opened, or else listed.
async fn failure(url: &str, pairs: &str, env: &Env) -> String {
    let message = match open(url, pairs, env) {
        Ok(store) => format!("{:?}", store.list("a/").await.unwrap_err()),
        Err(message) => message,
    };
    assert!(!message.contains(SECRET), "{pairs}: {message}");
    message
}

/// Runs `client` while port 9 gives the `answers` in turn. Also returns the requests' heads.
async fn serve<T>(
    env: &Env,
    answers: &[String],
    client: impl Future<Output = T>,
) -> (T, Vec<String>) {
    let socket = env.net.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 9))).unwrap();
    let (listener, mut heads) = (socket.listen().unwrap(), Vec::new());
    let server = async {
        // The streams stay open, so that a client can send the body that nobody reads.
        let mut streams = Vec::new();
        for answer in answers {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }
            heads.push(head);
            stream.write_all(answer.as_bytes()).await.unwrap();
            streams.push(stream);
        }
        std::future::pending().await
    };
    let result = tokio::select! {
        result = client => result,
        never = server => never,
    };
    (result, heads)
}

fn answer(status: &str, etag: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nConnection: close\r\nETag: {etag}\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

fn success(etag: &str) -> String {
    answer("200 OK", etag, "")
}

fn refusal(status: &str, code: &str) -> String {
    answer(status, "none", &format!("<Error><Code>{code}</Code></Error>"))
}

#[tokio::test(start_paused = true)]
async fn settings_lead_to_their_store_or_to_a_message_with_the_cause() {
    let long_text = "a".repeat(70_000);
    for (url, pairs, expected) in [
        ("logs", "", "must be s3://BUCKET/PREFIX"),
        ("https://host/logs", "", "ottla.remote.s3.endpoint"),
        ("file://logs", "", "three slashes"),
        ("file:///my%20logs", "", "/my logs of ottla.remote.url: it does not exist"),
        ("s3://id:hush@logs", "", "no server, key"),
        ("az://logs/a?sig=hush", "", "no server, key"),
        (&format!("az://logs/{long_text}"), AZURE, "no server, key"),
        ("s3://logs/../a", "", "the prefix"),
        ("s3://logs", "AWS_ACCESS_KEY_ID=,AWS_SECRET_ACCESS_KEY= ", "credentials=platform"),
        ("s3://logs", "AWS_SESSION_TOKEN=hush\nhush", "control character"),
        ("s3://logs", "AWS_REGION=eu west", "ottla.remote.s3.region"),
        ("s3://logs", "AWS_REGION=auto", "needs ottla.remote.s3.endpoint"),
        ("s3://logs", "AWS_CA_BUNDLE=/none", "ottla.remote.s3.ca.location"),
        ("s3://logs", "AWS_ENDPOINT_URL=http://id:hush@host", "must be http"),
        ("S3://logs//a/", "AWS_ENDPOINT_URL= Localhost:9/ ", "reach https://localhost:9/logs:"),
        ("s3://logs", "s3.kms.key.id=a,s3.encryption=sse-s3", "encryption=sse-kms"),
        ("s3://logs", "s3.kms.bucket.key=true", "encryption=sse-kms"),
        ("s3://logs", "s3.kms.key.id=a\nb,s3.encryption=sse-kms", "no id, alias or ARN"),
        ("s3://logs", "proxy=socks5://ann:hush@localhost", "ottla.remote.proxy must be"),
        ("s3://logs", "proxy=http://ann:12/hush@localhost", "percent-encoded"),
        ("s3://logs", &format!("proxy=ann:hush@localhost:8,{S3}"), "proxy fails at localhost:8"),
        ("az://logs", "", "ottla.remote.azure.account (or"),
        ("az://logs", "azure.account=a\nb,azure.account.key=hush", "must be the name"),
        ("az://logs", "azure.account=a", "ottla.remote.azure.credentials=platform"),
        ("az://logs", "azure.account=a,azure.account.key=hush!", "Base64"),
        ("az://logs", "azure.account=a,azure.sas.token=sv=hush", "in quotes"),
        ("az://logs", &format!("azure.account=a,azure.sas.token=sig={long_text}"), "whole token"),
        ("az://logs", &format!("azure.sas.token=sig=hush,{AZURE}"), "either"),
        ("az://logs", &format!("azure.endpoint=localhost?sig=hush,{AZURE}"), "without a token"),
        ("az://logs", "azure.connection.string=AccountKey=hush", "neither AccountName"),
        ("az://logs/[a] ^|ä\\%", AZURE, "cannot reach http://localhost:9/logs:"),
        ("az://logs", &format!("proxy=localhost:8,{AZURE}"), "proxy fails at localhost:8"),
        ("gs://logs", &format!("proxy=localhost:8,{GCS}"), "proxy fails at localhost:8"),
        ("gs://logs", GCS, "cannot reach http://localhost:9/logs:"),
        ("gs://logs", "", "ottla.remote.gcs.credentials=platform"),
        ("gs://logs", "gcs.key.location={\"private_key\": \"hush\"}", "cannot read the file"),
        ("gs://logs", "GOOGLE_APPLICATION_CREDENTIALS=/key.json", "a service account's key"),
        ("gs://logs", "gcs.endpoint=ftp://localhost", "ottla.remote.gcs.endpoint"),
    ] {
        let env = Env::simulated(0);
        env.files.write_atomic("/key.json".as_ref(), b"\"hush\"").unwrap();
        env.files.write_atomic("/emulator.json".as_ref(), EMULATOR_KEY.as_bytes()).unwrap();
        let message = failure(url, &format!("{pairs},{S3_KEY}"), &env).await;
        assert!(message.contains(expected), "{url:.80} {pairs:.80}: {message}");
    }
}

#[tokio::test(start_paused = true)]
async fn azure_takes_each_value_from_the_first_source_that_has_it_for_the_account() {
    let string = "AZURE_STORAGE_CONNECTION_STRING=BlobEndpoint=http://localhost:9/b/";
    for (pairs, expected) in [
        (format!("{AZURE},AZURE_STORAGE_SAS_TOKEN=sig=hush"), "SharedKey a:"),
        (format!("{string};AccountName=b;AccountKey=hush"), "SharedKey b:"),
        (format!("{string};SharedAccessSignature=sp=r&sig=hush%3D"), "&sp=r&sig=hush%3D HTTP"),
        (format!("{string};AccountKey=hush,azure.sas.token=http://b/c?sig=hush"), "&sig=hush HTTP"),
        (format!("{string};accountname=b;AccountKey=hush,azure.account=b"), "GET /b/logs?"),
        (format!("{string};AccountName=b;AccountKey=hush,azure.account=a"), "needs either"),
    ] {
        let (env, answers) = (Env::simulated(0), [refusal("403 No", "AuthenticationFailed")]);
        let (message, heads) = serve(&env, &answers, failure("az://logs", &pairs, &env)).await;
        let outcome = heads.first().unwrap_or(&message);
        assert!(outcome.contains(expected), "{pairs}: {outcome}");
    }
}

#[test]
fn a_refusal_has_the_stores_own_words_and_tells_whether_to_wait_or_what_to_change() {
    let long_words = format!("{} kms:Decrypt", "a".repeat(900));
    let (s3, azure, gcs) = (&s3::SERVICE, &azure::SERVICE, &gcs::SERVICE);
    for (service, status, code, words, kind, expected) in [
        (s3, 503_u16, "SlowDown", "not so fast", "Unavailable", "503 SlowDown \"not so fast\""),
        (s3, 501, "NotImplemented", "", "Refused", "conditional writes"),
        (s3, 403, "SignatureDoesNotMatch", "", "Refused", "secret.access.key"),
        (s3, 301, "PermanentRedirect", "", "Refused", "s3.region"),
        (s3, 404, "", "", "Refused", "no S3 server"),
        (s3, 404, "NoSuchKey", "", "Refused", "s3.endpoint without the bucket's name"),
        (s3, 403, "AccessDenied", &long_words, "Refused", " kms:Decrypt\"; the key or role"),
        (s3, 400, "Odd", "a\r\n\u{1b}[0m &quot;b&amp;lt;", "Refused", "\"a [0m \"b&lt;\""),
        (s3, 400, "InvalidRequest", "needs Content-MD5", "Refused", "s3.checksum=sha256"),
        (s3, 407, "", "", "Refused", "ottla.remote.proxy"),
        (azure, 404, "ContainerNotFound", "", "Refused", "create the container"),
        (azure, 409, "BlobArchived", "", "Refused", "BlobArchived"),
        (azure, 400, "InvalidUri", "/a?sp=r&amp;sig=hush", "Refused", "sig=[hidden]\"; check"),
        (gcs, 403, "AccessDenied", "No.</Message><Details>Why.", "Refused", "\"No. Why.\""),
    ] {
        let body = format!("<Error><Code>{code}</Code><Message>{words}</Message></Error>");
        let address = BucketAddress { service, endpoint: "http://a".into(), bucket: "b".into() };
        let error = address.explain_answer(&Answer::parse(status.try_into().unwrap(), &body));
        assert!(format!("{error:?}").starts_with(kind), "{error:?}");
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_condition_that_does_not_hold_is_a_conflict() {
    let swap = Precondition::Unchanged(Tag("1".into()));
    for (url, only, status, code, is_conflict) in [
        ("s3://logs", swap.clone(), "412 No", "PreconditionFailed", true),
        ("s3://logs", swap.clone(), "404 No", "NoSuchKey", true),
        ("s3://logs", swap.clone(), "409 No", "ConditionalRequestConflict", false),
        ("s3://logs", Precondition::None, "412 No", "PreconditionFailed", false),
        ("az://logs", Precondition::Absent, "409 No", "BlobAlreadyExists", true),
        ("az://logs", swap.clone(), "412 No", "ConditionNotMet", true),
        ("az://logs", swap.clone(), "412 No", "LeaseIdMissing", false),
    ] {
        let env = Env::simulated(0);
        let store = open(url, &format!("{S3},{AZURE}"), &env).unwrap();
        let (result, _) = serve(&env, &[refusal(status, code)], store.put("a", vec![], only)).await;
        assert_eq!(result.unwrap_err() == StoreError::Conflict, is_conflict, "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_swap_carries_a_strong_tag_and_what_the_settings_ask_for() {
    let kms = "s3.encryption=sse-kms,s3.kms.key.id=alias/a,s3.kms.bucket.key=true";
    for (pairs, header) in [
        ("", "if-match: \"1\""),
        ("s3.etags=bare", "if-match: 1"),
        ("s3.checksum=crc64nvme", "x-amz-checksum-crc64nvme: AAAAAAAAAAA="),
        ("s3.encryption=sse-s3", "x-amz-server-side-encryption: AES256"),
        (kms, "x-amz-server-side-encryption: aws:kms"),
        (kms, "x-amz-server-side-encryption-aws-kms-key-id: alias/a"),
        (kms, "x-amz-server-side-encryption-bucket-key-enabled: true"),
    ] {
        let env = Env::simulated(0);
        let store = open("s3://logs", &format!("{pairs},{S3}"), &env).unwrap();
        let client = async {
            let tag = store.get("a").await.unwrap().unwrap().tag;
            store.put("a", Vec::new(), Precondition::Unchanged(tag)).await.unwrap();
        };
        let ((), heads) = serve(&env, &[success("W/\"1\""), success("\"2\"")], client).await;
        assert!(heads[1].lines().any(|line| line == header), "{pairs}: {}", heads[1]);
        let has_extras = heads[1].contains("checksum") || heads[1].contains("encryption");
        assert_eq!(has_extras, header.starts_with("x-amz"), "{pairs}: {}", heads[1]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_throttled_request_is_repeated_and_only_three_times() {
    for (status, failure_count, request_count, is_stored) in
        [("429 No", 3, 4, true), ("429 No", 4, 4, false), ("503 No", 1, 1, false)]
    {
        let env = Env::simulated(0);
        let store = open("s3://logs", S3, &env).unwrap();
        let mut answers = vec![refusal(status, "SlowDown"); failure_count];
        answers.push(success("1"));
        let (result, heads) =
            serve(&env, &answers, store.put("a", vec![], Precondition::Absent)).await;
        assert_eq!((heads.len(), result.is_ok()), (request_count, is_stored), "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_probe_proposes_bare_etags_only_if_the_object_still_has_its_tag() {
    for (present_tag, expected) in [("1", "ottla.remote.s3.etags=bare"), ("2", "another writer")] {
        let env = Env::simulated(0);
        let bucket = Bucket(open("s3://logs", S3, &env).unwrap());
        let answers = [
            answer("200 OK", "none", "<ListBucketResult></ListBucketResult>"),
            success("1"),
            refusal("412 No", "PreconditionFailed"),
            success(present_tag),
            answer("200 OK", "none", "<DeleteResult></DeleteResult>"),
        ];
        let (result, _) = serve(&env, &answers, bucket.probe(Uuid::nil())).await;
        let message = result.unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_proxy_gets_its_login_and_its_refusal_is_told() {
    let endless_head = "HTTP/1.1 200 OK\r\n".repeat(1_000);
    for (scheme, answer, request, expected) in [
        ("https", refusal("407 Who?", ""), "CONNECT localhost:8 ", "Refused(\"cannot reach"),
        ("https", refusal("403 Not there", ""), "CONNECT localhost:8 ", "Not there"),
        ("https", refusal("502 Away", ""), "CONNECT localhost:8 ", "Unavailable(\"cannot reach"),
        ("https", "SSH\n\n".to_owned(), "CONNECT localhost:8 ", "speaks no HTTP"),
        ("https", endless_head, "CONNECT localhost:8 ", "no whole answer"),
        ("http", refusal("407 Who?", ""), "GET http://localhost:8/logs?", "ottla.remote.proxy"),
    ] {
        let env = Env::simulated(0);
        let pairs =
            format!("proxy=ann:hush%40@localhost:9,s3.endpoint={scheme}://localhost:8,{S3}");
        let (message, heads) = serve(&env, &[answer], failure("s3://logs", &pairs, &env)).await;
        assert!(heads[0].starts_with(request), "{}", heads[0]);
        assert!(heads[0].contains("uthorization: Basic YW5uOmh1c2hA\r\n"), "{}", heads[0]);
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_metadata_address_is_asked_without_the_proxy() {
    let s3 = "s3.credentials=platform,AWS_EC2_METADATA_SERVICE_ENDPOINT=http://localhost:9";
    let azure = "azure.credentials=platform,azure.account=a,IDENTITY_ENDPOINT=http://localhost:9";
    for (url, pairs) in [("s3://logs", s3), ("az://logs", azure)] {
        let (env, answers) = (Env::simulated(0), [answer("400 No", "none", "no such identity")]);
        let servers = "proxy=localhost:7,s3.endpoint=localhost:8,azure.endpoint=localhost:8";
        let pairs = format!("{pairs},{servers}");
        let (message, _) = serve(&env, &answers, failure(url, &pairs, &env)).await;
        assert!(
            message.contains("gets no key") && message.contains("no such identity"),
            "{message}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn google_is_asked_to_delete_each_key_and_a_missing_one_is_no_error() {
    let env = Env::simulated(0);
    env.files.write_atomic("/emulator.json".as_ref(), EMULATOR_KEY.as_bytes()).unwrap();
    let store = open("gs://logs", GCS, &env).unwrap();
    let keys = vec!["a".to_owned()];
    let (result, heads) = serve(&env, &[refusal("404 No", "NoSuchKey")], store.delete(keys)).await;
    assert_eq!(result, Ok(()));
    assert!(heads[0].starts_with("DELETE /logs/a "), "{heads:?}");
}
