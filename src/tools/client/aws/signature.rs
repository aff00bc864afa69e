//! Amazon's signature version 4, for a GET of `/` that has it in its query.

use aws_lc_rs::{digest, hmac};
use data_encoding::HEXLOWER;
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::keys::Keys;
use crate::java;
use ottla_base::common::CompactSort;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const EXPIRY_S: &str = "900";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub type Parameters = Vec<(&'static str, String)>;

pub struct Request<'a> {
    pub host: &'a str,
    pub region: &'a str,
    pub service: &'static str,
    pub parameters: Parameters,
}

impl Request<'_> {
    /// Returns the parameters with those of the signature.
    pub fn sign(self, keys: &Keys, now: Timestamp) -> Parameters {
        let Self { host, region, service, mut parameters } = self;
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = [&time[..8], region, service, "aws4_request"];
        parameters.extend([
            ("X-Amz-Algorithm", ALGORITHM.to_owned()),
            ("X-Amz-Credential", format!("{}/{}", keys.id, scope.join("/"))),
            ("X-Amz-Date", time.clone()),
            ("X-Amz-Expires", EXPIRY_S.to_owned()),
            ("X-Amz-SignedHeaders", "host".to_owned()),
        ]);
        parameters
            .extend(keys.token.iter().map(|it| ("X-Amz-Security-Token", it.expose().to_owned())));
        parameters.compact_sort_by(Ord::cmp);
        let request =
            format!("GET\n/\n{}\nhost:{host}\n\nhost\n{}", encode_query(&parameters), sha256(""));
        let text = format!("{ALGORITHM}\n{time}\n{}\n{}", scope.join("/"), sha256(&request));
        let secret = format!("AWS4{}", keys.secret.expose()).into_bytes();
        let signature = scope.into_iter().chain([&*text]).fold(secret, |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        });
        parameters.push(("X-Amz-Signature", HEXLOWER.encode(&signature)));
        parameters
    }
}

pub fn encode_query(parameters: &Parameters) -> String {
    let pairs = parameters.iter();
    java::join(
        pairs.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, RESERVED))),
        "&",
    )
}

fn sha256(text: &str) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}
