//! The public keys of an identity provider (JWKS, RFC 7517), and the check of a signature.

use base64::Engine;
use jsonwebtoken::Algorithm::{
    self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512,
};
use jsonwebtoken::DecodingKey;
use serde_json::Value;

use super::jwt::{BASE64_URL, Jwt};

/// How many keys are tried for a token that does not say which one has signed it.
const ATTEMPTS_MAX: usize = 8;

#[derive(Default)]
pub struct KeySet {
    keys: Vec<PublicKey>,
}

struct PublicKey {
    id: Option<String>,
    /// The key decides on the algorithm, and the token only chooses among these. None of them is
    /// `none` or an HMAC, for which a public key would serve as the secret.
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    #[error("the token is unsigned, or demands an algorithm or extension that Ottla lacks")]
    Algorithm,
    #[error("the key set has no key for the token's kid and alg")]
    UnknownKey,
    #[error("the token's signature is wrong")]
    Mismatch,
}

impl KeySet {
    /// Skips keys for encryption and of other kinds, which providers publish in the same set.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        let set: Value = serde_json::from_slice(json).map_err(|_| "the key set is not JSON")?;
        let entries = set["keys"].as_array().ok_or("the key set has no list `keys`")?;
        Ok(Self { keys: entries.iter().filter_map(PublicKey::parse).collect() })
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub fn verify(&self, token: &Jwt<'_>) -> Result<(), SignatureError> {
        let algorithm = token.header_text("alg").and_then(|name| name.parse::<Algorithm>().ok());
        let algorithm = algorithm.filter(|_| !token.header.contains_key("crit"));
        let algorithm = algorithm.ok_or(SignatureError::Algorithm)?;
        let id = token.header_text("kid");
        let fits = |key: &&PublicKey| {
            key.algorithms.contains(&algorithm) && (id.is_none() || id == key.id.as_deref())
        };
        let mut result = Err(SignatureError::UnknownKey);
        for key in self.keys.iter().filter(fits).take(ATTEMPTS_MAX) {
            let input = token.signing_input.as_bytes();
            match jsonwebtoken::crypto::verify(token.signature, input, &key.key, algorithm) {
                Ok(true) => return Ok(()),
                _ => result = Err(SignatureError::Mismatch),
            }
        }
        result
    }
}

impl PublicKey {
    fn parse(entry: &Value) -> Option<Self> {
        let text = |name: &str| entry[name].as_str();
        let operations = entry["key_ops"].as_array();
        let verifies =
            operations.is_none_or(|operations| operations.iter().any(|it| it == "verify"));
        if !verifies || text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let unpadded = |name: &str| Some(text(name)?.trim_end_matches('='));
        let curve_key = || DecodingKey::from_ec_components(unpadded("x")?, unpadded("y")?).ok();
        let (mut algorithms, key) = match (text("kty")?, text("crv")) {
            ("RSA", _) => {
                let [modulus, exponent] = [integer(text("n")?)?, integer(text("e")?)?];
                let key = DecodingKey::from_rsa_raw_components(&modulus, &exponent);
                (vec![RS256, RS384, RS512, PS256, PS384, PS512], key)
            }
            ("EC", Some("P-256")) => (vec![ES256], curve_key()?),
            ("EC", Some("P-384")) => (vec![ES384], curve_key()?),
            ("OKP", Some("Ed25519")) => {
                (vec![EdDSA], DecodingKey::from_ed_components(unpadded("x")?).ok()?)
            }
            _ => return None,
        };
        if let Some(name) = text("alg") {
            algorithms.retain(|algorithm| name.parse::<Algorithm>().ok() == Some(*algorithm));
        }
        let id = text("kid").map(str::to_owned);
        (!algorithms.is_empty()).then_some(Self { id, algorithms, key })
    }
}

/// Drops the zero byte that Java's `BigInteger` puts first and that AWS-LC refuses. Some providers
/// also write Base64 with `+` and `/`, which Kafka's library forgives.
fn integer(text: &str) -> Option<Vec<u8>> {
    let bytes = BASE64_URL.decode(text.replace('+', "-").replace('/', "_")).ok()?;
    Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}
