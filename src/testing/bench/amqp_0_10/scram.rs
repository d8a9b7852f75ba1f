//! The client's messages of SCRAM-SHA-256, without SASLprep. Spec: RFC 5802, clause 3, and RFC 7677.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use std::cell::RefCell;

/// The most rounds that a broker may ask for.
const ROUNDS_MAX: u32 = 1_000_000;

/// A user who logs in many times.
pub struct Scram {
    user: String,
    password: String,
    /// Salt, rounds, and the password salted with them, which takes longer than all else in a login.
    salted: RefCell<(Vec<u8>, u32, [u8; 32])>,
}

impl Scram {
    /// A user who has not logged in yet.
    pub fn new(user: &str, password: &str) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self { user, password: password.to_owned(), salted: RefCell::default() }
    }

    /// Client-first.
    pub fn first(&self, nonce: &str) -> String {
        format!("n,,n={},r={nonce}", self.user)
    }

    /// Client-final, and the server-final that must answer it. `None` if server-first is malformed.
    pub fn last(&self, nonce: &str, server_first: &str) -> Option<(String, String)> {
        let field = |name| server_first.split(',').find_map(|field| field.strip_prefix(name));
        let both_nonces = field("r=").filter(|both| both.starts_with(nonce))?;
        let rounds = field("i=")?.parse().ok().filter(|rounds| (1..=ROUNDS_MAX).contains(rounds))?;
        let salted = self.salted(BASE64.decode(field("s=")?).ok()?, rounds);
        let unproved = format!("c=biws,r={both_nonces}");
        let all = format!("n={},r={nonce},{server_first},{unproved}", self.user);
        let key = mac(&salted, "Client Key")?;
        let signature = mac(&Sha256::digest(key), &all)?;
        let proof: Vec<u8> = key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
        let verifier = mac(&mac(&salted, "Server Key")?, &all)?;
        Some((format!("{unproved},p={}", BASE64.encode(proof)), format!("v={}", BASE64.encode(verifier))))
    }

    fn salted(&self, salt: Vec<u8>, rounds: u32) -> [u8; 32] {
        let (known_salt, known_rounds, salted) = &mut *self.salted.borrow_mut();
        if *known_salt != salt || *known_rounds != rounds {
            pbkdf2::pbkdf2_hmac::<Sha256>(self.password.as_bytes(), &salt, rounds, salted);
            (*known_salt, *known_rounds) = (salt, rounds);
        }
        *salted
    }
}

fn mac(key: &[u8], text: &str) -> Option<[u8; 32]> {
    Some(Hmac::<Sha256>::new_from_slice(key).ok()?.chain_update(text).finalize().into_bytes().into())
}
