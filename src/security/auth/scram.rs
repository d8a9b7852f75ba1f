//! SCRAM: a login that proves knowledge of the password without sending it.
//!
//! ```text
//! client-first   n,,n=USER,r=NONCE               -> Exchange::begin
//! server-first   r=NONCE+OURS,s=SALT,i=4096      <-
//! client-final   c=biws,r=NONCE+OURS,p=PROOF     -> Exchange::finish, with the user's Keys
//! server-final   v=SIGNATURE                     <-
//! ```
//!
//! Spec: RFC 5802, and RFC 7677 for SHA-256. Channel binding is refused. Nonces and salts are arguments.

use crate::Secret;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_kernel::session::ScramHash;
use hmac::{EagerHash, Hmac, KeyInit, Mac};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha512};
use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Rounds of the password's hash: the fewest that RFC 7677, clause 4, allows. More would keep a thread longer
/// with each failed login.
pub const ROUNDS: u32 = 4096;
const SALT_BYTES: usize = 16;

/// What is wrong with a client's SCRAM message. That is for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScramFault {
    /// The message does not have the form of the RFC.
    #[error("malformed SCRAM message (see RFC 5802): {0}")]
    Malformed(&'static str),
    /// The message binds the login to a TLS channel, or needs an extension.
    #[error("SCRAM {0} is not supported")]
    NotSupported(&'static str),
    /// The message belongs to another exchange.
    #[error("a SCRAM message does not match the earlier messages: {0}")]
    OtherExchange(&'static str),
    /// The proof was made with another password.
    #[error("wrong password")]
    WrongProof,
}

/// The keys that SCRAM derives from a password and a salt.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    stored: Vec<u8>,
    server: Vec<u8>,
}

static NO_KEYS: Keys = Keys { stored: Vec::new(), server: Vec::new() };

impl fmt::Debug for Keys {
    /// Keys are never shown: whoever has them can pretend to be the broker, and guess at the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys(..)")
    }
}

/// A salt, and the number of rounds for a password's hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Salt {
    /// The salt itself.
    pub salt: Vec<u8>,
    /// How often the password is hashed.
    pub rounds: u32,
}

/// What is stored of a password. It verifies a password, and does not reveal it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verifiers {
    /// The salt that the keys were made with.
    pub salt: Salt,
    sha1: Keys,
    sha256: Keys,
    /// Stored credentials may lack these keys, until the next login with the password.
    #[serde(default)]
    sha512: Option<Keys>,
}

impl Verifiers {
    /// Derive the verifiers of a password. This takes milliseconds.
    pub fn derive(password: &[u8], salt: Salt) -> Verifiers {
        let keys = |hash| Keys::derive(hash, password, &salt);
        Verifiers {
            sha1: keys(ScramHash::Sha1),
            sha256: keys(ScramHash::Sha256),
            sha512: Some(keys(ScramHash::Sha512)),
            salt,
        }
    }

    /// The index of the candidate that has this password. Candidates with the same salt take the time of one, so
    /// that the time does not reveal how many there are.
    pub fn find_password(candidates: &[Option<&Verifiers>], password: &[u8]) -> Option<usize> {
        let mut derived: Option<(&Salt, Keys)> = None;
        candidates.iter().position(|candidate| {
            let Some(Verifiers { salt, sha256, .. }) = candidate else { return false };
            derived.take_if(|(other, _)| *other != salt);
            let (_, keys) =
                derived.get_or_insert_with(|| (salt, Keys::derive(ScramHash::Sha256, password, salt)));
            same(&keys.stored, &sha256.stored)
        })
    }

    /// Whether there are keys for this hash.
    pub fn has(&self, hash: ScramHash) -> bool {
        hash != ScramHash::Sha512 || self.sha512.is_some()
    }

    /// The keys for one of the hashes. If there are none, they are keys that no proof fits.
    pub fn keys(&self, hash: ScramHash) -> &Keys {
        match hash {
            ScramHash::Sha1 => &self.sha1,
            ScramHash::Sha256 => &self.sha256,
            ScramHash::Sha512 => self.sha512.as_ref().unwrap_or(&NO_KEYS),
        }
    }
}

/// The text in an export: `ROUNDS:SALT`, and then `$STORED_KEY:SERVER_KEY` for SHA-1, SHA-256 and, if there are such
/// keys, SHA-512. The salt and the keys are in base64.
impl fmt::Display for Verifiers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.salt.rounds, BASE64.encode(&self.salt.salt))?;
        let mut all = [&self.sha1, &self.sha256].into_iter().chain(&self.sha512);
        all.try_for_each(|keys| write!(f, "${}:{}", BASE64.encode(&keys.stored), BASE64.encode(&keys.server)))
    }
}

/// The error for a string that is not the text of [`Verifiers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a valid SCRAM verifier, expected the unchanged value from an export")]
pub struct BadVerifiers;

impl FromStr for Verifiers {
    type Err = BadVerifiers;

    /// Only [`ROUNDS`] is accepted, because each login attempt costs that many rounds.
    fn from_str(text: &str) -> Result<Verifiers, BadVerifiers> {
        let decode = |text: &str, bytes: usize| BASE64.decode(text).ok().filter(|it| it.len() == bytes);
        let keys = |part: &str, bytes| {
            let (stored, server) = part.split_once(':')?;
            Some(Keys { stored: decode(stored, bytes)?, server: decode(server, bytes)? })
        };
        let parse = || {
            let mut parts = text.splitn(4, '$');
            let (rounds, salt) = parts.next()?.split_once(':')?;
            let rounds = rounds.parse().ok().filter(|it| *it == ROUNDS)?;
            Some(Verifiers {
                salt: Salt { salt: decode(salt, SALT_BYTES)?, rounds },
                sha1: keys(parts.next()?, Sha1::output_size())?,
                sha256: keys(parts.next()?, Sha256::output_size())?,
                sha512: match parts.next() {
                    Some(part) => Some(keys(part, Sha512::output_size())?),
                    None => None,
                },
            })
        };
        parse().ok_or(BadVerifiers)
    }
}

/// Compare two digests, in a time that does not depend on them.
fn same(left: &[u8], right: &[u8]) -> bool {
    let difference = left.iter().zip(right).fold(0, |all, (left, right)| all | (left ^ right));
    std::hint::black_box(difference) == 0 && left.len() == right.len()
}

/// A SCRAM exchange after the server's first message.
#[derive(Debug)]
pub struct Exchange {
    /// The hash of the chosen mechanism.
    pub hash: ScramHash,
    /// The user that the client claims to be.
    pub user: String,
    /// The GS2 header, which client-final repeats in base64.
    pub binding_header: String,
    /// The client's first message without its GS2 header.
    pub client_first_bare: String,
    /// Our answer to that message.
    pub server_first: String,
    /// The client's nonce and the server's.
    pub nonce: String,
}

impl Exchange {
    /// Read client-first. Returns the exchange, and server-first.
    pub fn begin(
        hash: ScramHash,
        client_first: &[u8],
        nonce: u128,
        salt_of: impl FnOnce(&str) -> Salt,
    ) -> Result<(Exchange, Vec<u8>), ScramFault> {
        let text = as_text(client_first)?;
        let (binding, rest) = text.split_once(',').ok_or(ScramFault::Malformed("no GS2 header"))?;
        match binding {
            "n" | "y" => {}
            _ if binding.starts_with("p=") => return Err(ScramFault::NotSupported("channel binding")),
            _ => return Err(ScramFault::Malformed("no GS2 header")),
        }
        let (identity, bare) = rest.split_once(',').ok_or(ScramFault::Malformed("no GS2 header"))?;
        let mut attributes = bare.split(',');
        let user = match attributes.next().unwrap_or_default().split_once('=') {
            Some(("n", name)) => user_name(name)?,
            Some(("m", _)) => return Err(ScramFault::NotSupported("extension")),
            _ => return Err(ScramFault::Malformed("no user name")),
        };
        if let Some(other) = identity.strip_prefix("a=")
            && user_name(other)? != user
        {
            return Err(ScramFault::NotSupported("login on behalf of another user"));
        }
        let Some(("r", theirs)) = attributes.next().and_then(|attribute| attribute.split_once('=')) else {
            return Err(ScramFault::Malformed("no nonce"));
        };
        let nonce = format!("{theirs}{nonce:032x}");
        let Salt { salt, rounds } = salt_of(&user);
        let server_first = format!("r={nonce},s={},i={rounds}", BASE64.encode(salt));
        let exchange = Exchange {
            hash,
            user,
            binding_header: text[..text.len() - bare.len()].to_owned(),
            client_first_bare: bare.to_owned(),
            server_first: server_first.clone(),
            nonce,
        };
        Ok((exchange, server_first.into_bytes()))
    }

    /// Read client-final. Returns server-final.
    pub fn finish(&self, client_final: &[u8], keys: &Keys) -> Result<Vec<u8>, ScramFault> {
        let text = as_text(client_final)?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or(ScramFault::Malformed("no proof"))?;
        let mut attributes = without_proof.split(',').map(|attribute| attribute.split_once('='));
        match attributes.next().flatten() {
            Some(("c", binding)) if binding == BASE64.encode(&self.binding_header) => {}
            Some(("c", _)) => return Err(ScramFault::OtherExchange("GS2 header")),
            _ => return Err(ScramFault::Malformed("no channel binding")),
        }
        match attributes.next().flatten() {
            Some(("r", nonce)) if nonce == self.nonce => {}
            Some(("r", _)) => return Err(ScramFault::OtherExchange("nonce")),
            _ => return Err(ScramFault::Malformed("no nonce")),
        }
        let proof =
            BASE64.decode(proof).map_err(|_| ScramFault::Malformed("the proof is not valid base64"))?;
        let message = format!("{},{},{without_proof}", self.client_first_bare, self.server_first);
        let signature = match self.hash {
            ScramHash::Sha1 => verify::<Sha1>(keys, message.as_bytes(), &proof),
            ScramHash::Sha256 => verify::<Sha256>(keys, message.as_bytes(), &proof),
            ScramHash::Sha512 => verify::<Sha512>(keys, message.as_bytes(), &proof),
        };
        let signature = signature.ok_or(ScramFault::WrongProof)?;
        Ok(format!("v={}", BASE64.encode(signature)).into_bytes())
    }
}

fn as_text(message: &[u8]) -> Result<&str, ScramFault> {
    std::str::from_utf8(message).map_err(|_| ScramFault::Malformed("not UTF-8"))
}

/// Decode a user name, in which `=2C` is a comma and `=3D` an equals sign.
fn user_name(escaped: &str) -> Result<String, ScramFault> {
    let mut parts = escaped.split('=');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (sign, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (None, Some(rest)) => ('=', rest),
            (None, None) => return Err(ScramFault::Malformed("the user name contains an unescaped '='")),
        };
        name.push(sign);
        name.push_str(rest);
    }
    if name.is_empty() {
        return Err(ScramFault::Malformed("no user name"));
    }
    Ok(name)
}

/// A keyed hash (HMAC) of a message.
#[expect(clippy::expect_used, reason = "RFC 2104: HMAC takes keys of any length")]
pub fn mac<D: EagerHash>(key: &[u8], message: &[u8]) -> Hmac<D> {
    let mut mac = <Hmac<D> as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(message);
    mac
}

/// The server's signature, if the proof is right.
fn verify<D: EagerHash + Digest>(keys: &Keys, message: &[u8], proof: &[u8]) -> Option<Vec<u8>> {
    let signature = mac::<D>(&keys.stored, message).finalize().into_bytes();
    if proof.len() != signature.len() {
        return None;
    }
    let client_key: Vec<u8> =
        proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
    let given = D::digest(&client_key);
    same(&given, &keys.stored).then(|| mac::<D>(&keys.server, message).finalize().into_bytes().to_vec())
}

impl Keys {
    /// Derive the keys of a password. This takes milliseconds. A password that is text is prepared first.
    /// Spec: RFC 5802, clause 3.
    pub fn derive(hash: ScramHash, password: &[u8], salt: &Salt) -> Keys {
        let text = std::str::from_utf8(password).ok().and_then(|text| stringprep::saslprep(text).ok());
        let password = text.as_ref().map_or(password, |text: &Cow<'_, str>| text.as_bytes());
        match hash {
            ScramHash::Sha1 => Keys::with::<Sha1>(password, salt),
            ScramHash::Sha256 => Keys::with::<Sha256>(password, salt),
            ScramHash::Sha512 => Keys::with::<Sha512>(password, salt),
        }
    }

    fn with<D: EagerHash + Digest>(password: &[u8], salt: &Salt) -> Keys {
        let mut salted = vec![0; <D as Digest>::output_size()];
        pbkdf2::pbkdf2_hmac::<D>(password, &salt.salt, salt.rounds, &mut salted);
        let client = mac::<D>(&salted, b"Client Key").finalize().into_bytes();
        Keys {
            stored: D::digest(&client).to_vec(),
            server: mac::<D>(&salted, b"Server Key").finalize().into_bytes().to_vec(),
        }
    }
}

/// The SCRAM keys of the configuration file's users who have logged in, and the seed of all salts.
#[derive(Debug)]
pub struct KeyCache {
    /// The seed of salts. With it, a name always has the same salt, known or not.
    seed: u64,
    /// Keys with the secret that they belong to. Rank: leaf.
    known: Mutex<HashMap<(ScramHash, String), CachedKeys>>,
}

#[derive(Debug)]
struct CachedKeys {
    secret: Secret,
    keys: Arc<Keys>,
}

impl KeyCache {
    /// An empty cache. `seed` makes the salts.
    pub fn new(seed: u64) -> KeyCache {
        KeyCache { seed, known: Mutex::default() }
    }

    /// The seed that the salts are made with.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Users whose keys are kept.
    #[cfg(test)]
    fn known_users(&self) -> usize {
        self.known.lock().len()
    }

    /// The salt of a user, which is the same at every login, whether the user exists or not.
    pub fn salt_of(&self, user: &str) -> Salt {
        let digest = Sha256::new().chain_update(self.seed.to_be_bytes()).chain_update(user).finalize();
        Salt { salt: digest[..SALT_BYTES].to_vec(), rounds: ROUNDS }
    }

    /// The keys of a configured user; `None` if only a hash of the password is known. `users` is the number
    /// of users, which bounds the cache.
    pub fn keys_of(&self, hash: ScramHash, user: &str, secret: &Secret, users: usize) -> Option<Arc<Keys>> {
        if let Some(known) = self.known.lock().get(&(hash, user.to_owned()))
            && known.secret == *secret
        {
            return Some(Arc::clone(&known.keys));
        }
        match secret {
            Secret::Password(password) => Some(self.learn(hash, user, (secret, password), users)),
            Secret::Hash(_) | Secret::Verifiers(_) => None,
        }
    }

    /// Derive and remember the keys of a user's password, which belongs to `secret`. This takes milliseconds.
    pub fn learn(
        &self,
        hash: ScramHash,
        user: &str,
        (secret, password): (&Secret, &[u8]),
        users: usize,
    ) -> Arc<Keys> {
        // Two callers at once do the work twice, but nobody else has to wait.
        let keys = Arc::new(Keys::derive(hash, password, &self.salt_of(user)));
        let mut known = self.known.lock();
        // Each user has keys for three hashes.
        if known.len() >= users * 3 {
            known.clear();
        }
        let learnt = CachedKeys { secret: secret.clone(), keys: Arc::clone(&keys) };
        known.insert((hash, user.to_owned()), learnt);
        keys
    }
}

/// A digest of data that may contain a password. It costs as much to guess from as a user's stored keys do.
#[must_use]
pub fn fingerprint(data: &[u8], seed: u64) -> String {
    let mut digest = [0; 16];
    pbkdf2::pbkdf2_hmac::<sha2::Sha256>(data, &seed.to_be_bytes(), ROUNDS, &mut digest);
    format!("{:032x}", u128::from_be_bytes(digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_kept_until_the_password_changes_and_are_bounded() {
        let cache = KeyCache::new(1);
        let keys_of = |user: &str, password: &str| {
            cache.keys_of(ScramHash::Sha1, user, &Secret::Password(password.into()), 1).unwrap()
        };
        let first = keys_of("ann", "a");
        assert!(Arc::ptr_eq(&first, &keys_of("ann", "a")));
        assert_ne!(first, keys_of("ann", "b"));
        for user in 0..9 {
            keys_of(&user.to_string(), "a");
        }
        assert!(cache.known_users() <= 3);
        assert_ne!(cache.salt_of("ann"), cache.salt_of("bob"));
        assert_ne!(cache.salt_of("ann"), KeyCache::new(2).salt_of("ann"));
    }
}
