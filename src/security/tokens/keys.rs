//! Parses a JSON key set (RFC 7517) into the public keys that can verify signatures.

use std::collections::BTreeSet;

use crate::issuer::Algorithm;
use crate::jwt::Jwt;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

/// How many keys are tried for a token that fits several, because it or they have no id.
const MAX_TRIES: usize = 4;
/// The sizes of a modulus that ring takes: 2048 to 8192 bits.
const RSA_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

/// The usable keys of an issuer, each once for every algorithm that it is good for.
#[derive(Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: Algorithm,
    public: PublicKey,
}

#[derive(Debug)]
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>, &'static RsaParameters),
    Curve(UnparsedPublicKey<Vec<u8>>),
}

impl KeySet {
    /// Keys that are of no use for these algorithms are left out (RFC 7517 section 5); one must remain.
    pub fn parse(json: &[u8], algorithms: &[Algorithm]) -> Result<Self, String> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let set: Value =
            serde_json::from_slice(json).map_err(|error| format!("its keys are not JSON: {error}"))?;
        let all = set["keys"].as_array().ok_or("its keys are not a JWKS: expected {\"keys\": [...]}")?;
        let usable = |jwk| algorithms.iter().filter_map(move |algorithm| Key::parse(jwk, *algorithm));
        let keys: Vec<Key> = all.iter().flat_map(usable).collect();
        if keys.is_empty() {
            return Err(
                "it has no usable key: expected a signing key for one of its algorithms (RSA of 2048 to \
                 8192 bits, P-256, P-384 or Ed25519)"
                    .into(),
            );
        }
        Ok(Self(keys))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn check_signature(&self, jwt: &Jwt<'_>) -> Result<(), String> {
        if self.is_empty() {
            return Err("the keys of the token's issuer have not been fetched yet".into());
        }
        let fits = |key: &&Key| {
            key.algorithm == jwt.algorithm
                && (key.id == jwt.key_id || key.id.is_none() || jwt.key_id.is_none())
        };
        let mut keys = self.0.iter().filter(fits).take(MAX_TRIES).peekable();
        keys.peek().ok_or_else(|| {
            let known: BTreeSet<_> = self.0.iter().filter_map(|key| key.id.as_deref()).take(16).collect();
            let found = format!("{:.100}", jwt.key_id.as_deref().unwrap_or_default());
            format!("the token's key is unknown: its kid is {found:?}, expected one of {known:?}")
        })?;
        if keys.any(|key| key.has_signed(jwt)) {
            Ok(())
        } else {
            Err("the token's signature is wrong".into())
        }
    }
}

impl Key {
    fn parse(jwk: &Value, algorithm: Algorithm) -> Option<Self> {
        let is_meant_for_it = jwk["use"].as_str().is_none_or(|use_| use_ == "sig")
            && jwk["key_ops"].as_array().is_none_or(|all| all.iter().any(|one| one == "verify"))
            && jwk["alg"].as_str().is_none_or(|name| Algorithm::named(name) == Some(algorithm));
        if !is_meant_for_it {
            return None;
        }
        let public = match algorithm {
            Algorithm::Rs256 => rsa(jwk, &signature::RSA_PKCS1_2048_8192_SHA256),
            Algorithm::Rs384 => rsa(jwk, &signature::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::Rs512 => rsa(jwk, &signature::RSA_PKCS1_2048_8192_SHA512),
            Algorithm::Ps256 => rsa(jwk, &signature::RSA_PSS_2048_8192_SHA256),
            Algorithm::Ps384 => rsa(jwk, &signature::RSA_PSS_2048_8192_SHA384),
            Algorithm::Ps512 => rsa(jwk, &signature::RSA_PSS_2048_8192_SHA512),
            Algorithm::Es256 => ecdsa(jwk, "P-256", 32, &signature::ECDSA_P256_SHA256_FIXED),
            Algorithm::Es384 => ecdsa(jwk, "P-384", 48, &signature::ECDSA_P384_SHA384_FIXED),
            Algorithm::EdDsa => ed25519(jwk),
        }?;
        Some(Self { id: jwk["kid"].as_str().map(str::to_owned), algorithm, public })
    }

    fn has_signed(&self, jwt: &Jwt<'_>) -> bool {
        match &self.public {
            PublicKey::Rsa(key, parameters) => key.verify(parameters, jwt.signed, &jwt.signature).is_ok(),
            PublicKey::Curve(key) => key.verify(jwt.signed, &jwt.signature).is_ok(),
        }
    }
}

fn rsa(jwk: &Value, parameters: &'static RsaParameters) -> Option<PublicKey> {
    let key = RsaPublicKeyComponents { n: number(&jwk["n"])?, e: number(&jwk["e"])? };
    (jwk["kty"] == "RSA" && RSA_BYTES.contains(&key.n.len())).then_some(PublicKey::Rsa(key, parameters))
}

fn ecdsa(jwk: &Value, curve: &str, size: usize, by: &'static dyn VerificationAlgorithm) -> Option<PublicKey> {
    // An uncompressed point: 4, and both coordinates at their full size.
    let mut point = vec![4];
    for coordinate in [number(&jwk["x"])?, number(&jwk["y"])?] {
        point.extend(std::iter::repeat_n(0, size.checked_sub(coordinate.len())?).chain(coordinate));
    }
    (jwk["kty"] == "EC" && jwk["crv"] == curve).then(|| PublicKey::Curve(UnparsedPublicKey::new(by, point)))
}

fn ed25519(jwk: &Value) -> Option<PublicKey> {
    let point = bytes(&jwk["x"])?;
    (jwk["kty"] == "OKP" && jwk["crv"] == "Ed25519" && point.len() == signature::ED25519_PUBLIC_KEY_LEN)
        .then(|| PublicKey::Curve(UnparsedPublicKey::new(&signature::ED25519, point)))
}

/// A number without leading zeros, which some issuers write and ring refuses.
fn number(field: &Value) -> Option<Vec<u8>> {
    Some(bytes(field)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

fn bytes(field: &Value) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(field.as_str()?.trim_end_matches('=')).ok()
}
