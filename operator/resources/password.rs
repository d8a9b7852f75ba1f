//! Creates passwords, and their hashes for a broker's configuration.

use crate::error::Error;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use sha2::{Digest, Sha256};

/// Creates a password of 192 random bits, as 32 characters that need no escape in a URI.
///
/// # Errors
/// The system has no random bytes to give.
pub fn random() -> Result<String, Error> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).map_err(|error| Error::System {
        what: "cannot get random bytes for a password".into(),
        source: std::io::Error::other(error),
    })?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

/// RabbitMQ's password hash, `rabbit_password_hashing_sha256`. The salt is derived from `salted_for`, so that
/// the same password always gives the same text, and a file is not written again without need.
pub fn hash(password: &str, salted_for: &str) -> String {
    let salt = &Sha256::digest(salted_for)[..4];
    let hash = Sha256::new().chain_update(salt).chain_update(password).finalize();
    BASE64_STANDARD.encode([salt, &hash[..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_random_password_is_long_plain_and_new() {
        let (one, other) = (random().unwrap(), random().unwrap());
        assert_eq!(one.len(), 32);
        assert!(one.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter)), "{one}");
        assert_ne!(one, other);
    }

    /// The example of RabbitMQ's documentation: salt 908D C60A, password "test12".
    #[test]
    fn the_hash_is_rabbitmqs() {
        let salt = [0x90, 0x8d, 0xc6, 0x0a];
        let hash = Sha256::new().chain_update(salt).chain_update("test12").finalize();
        assert_eq!(
            BASE64_STANDARD.encode([&salt[..], &hash[..]].concat()),
            "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"
        );
        let ours = BASE64_STANDARD.decode(super::hash("test12", "a")).unwrap();
        assert_eq!(ours[4..], Sha256::new().chain_update(&ours[..4]).chain_update("test12").finalize()[..]);
    }
}
