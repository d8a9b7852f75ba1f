//! Encrypts the stored secrets of bridges with the key from `bridges.key_file`.

use crate::definition::secrets::Secrets;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::Path;

/// The least number of bytes in a key file.
const MIN_KEY_BYTES: usize = 32;

/// The key that stored secrets are encrypted with.
#[derive(Clone)]
pub struct VaultKey(LessSafeKey);

impl fmt::Debug for VaultKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("VaultKey")
    }
}

impl VaultKey {
    /// Derives the key from a file, without a byte order mark and surrounding white space.
    ///
    /// # Errors
    /// The file is unreadable or too short.
    pub fn read(path: &Path) -> Result<VaultKey, String> {
        let bytes =
            std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
        if bytes.len() < MIN_KEY_BYTES {
            let (path, length) = (path.display(), bytes.len());
            return Err(format!(
                "{path} has {length} bytes, expected at least {MIN_KEY_BYTES}, as from `openssl rand -hex 32`"
            ));
        }
        VaultKey::derive(bytes)
    }

    fn derive(secret: &[u8]) -> Result<VaultKey, String> {
        let extracted = Salt::new(HKDF_SHA256, &[]).extract(secret);
        let key = extracted.expand(&[b"fairlead bridge secrets"], &CHACHA20_POLY1305);
        key.map(|key| VaultKey(LessSafeKey::new(key.into()))).map_err(|_| "cannot derive a key".to_owned())
    }
}

/// The secrets of one definition as they are stored.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Sealed {
    Plain(Secrets),
    /// In Base64: a random nonce, and then the JSON of the secrets, encrypted with ChaCha20-Poly1305.
    Encrypted(String),
}

impl Sealed {
    /// `context` names the definition, so that its secrets cannot be opened as those of another one.
    pub(super) fn seal(secrets: &Secrets, key: Option<&VaultKey>, context: &str) -> Result<Sealed, String> {
        let Some(VaultKey(key)) = key.filter(|_| !secrets.is_empty()) else {
            return Ok(Sealed::Plain(secrets.clone()));
        };
        let (mut nonce, mut data) = ([0; NONCE_LEN], serde_json::to_vec(secrets).unwrap_or_default());
        let sealed = SystemRandom::new().fill(&mut nonce);
        let sealed = sealed.and_then(|()| {
            key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(context), &mut data)
        });
        sealed.map_err(|_| "cannot encrypt the passwords")?;
        Ok(Sealed::Encrypted(STANDARD.encode([&nonce[..], &data].concat())))
    }

    pub(super) fn open(&self, key: Option<&VaultKey>, context: &str) -> Result<Secrets, String> {
        let text = match self {
            Sealed::Plain(secrets) => return Ok(secrets.clone()),
            Sealed::Encrypted(text) => text,
        };
        let decrypt = || {
            let mut bytes = STANDARD.decode(text).ok()?;
            let (nonce, data) = bytes.split_first_chunk_mut()?;
            let plain =
                key?.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), data).ok()?;
            serde_json::from_slice(plain).ok()
        };
        decrypt().ok_or_else(|| {
            "the stored passwords cannot be decrypted, expected the bridges.key_file that they were stored with".to_owned()
        })
    }

    pub(super) fn is_encrypted(&self) -> bool {
        matches!(self, Sealed::Encrypted(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_open_only_with_their_key_and_context() {
        let secrets = Secrets::from([("scope".to_owned(), "marker".to_owned())]);
        let [key, other] = [b"one", b"two"].map(|secret| VaultKey::derive(secret).unwrap());
        let sealed = Sealed::seal(&secrets, Some(&key), "a").unwrap();
        assert!(sealed.is_encrypted() && sealed != Sealed::seal(&secrets, Some(&key), "a").unwrap());
        assert_eq!(sealed.open(Some(&key), "a"), Ok(secrets));
        for (key, context) in [(Some(&other), "a"), (None, "a"), (Some(&key), "b")] {
            assert!(sealed.open(key, context).unwrap_err().contains("bridges.key_file"));
        }
    }
}
