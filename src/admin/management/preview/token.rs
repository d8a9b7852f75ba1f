//! The checksum at the end of a token. The rest holds limits, so a miscopied token could otherwise raise them.

use crate::answers::Fault;
use sha2::{Digest, Sha256};

pub(super) fn digest(hash: Sha256) -> u64 {
    hash.finalize().iter().take(6).fold(0, |value, byte| (value << 8) | u64::from(*byte))
}

pub(super) fn invalid_token() -> Fault {
    Fault::Address("confirm is invalid, expected the token from a dry run of the same request".to_owned())
}

pub(super) fn add_checksum(content: &str) -> String {
    format!("{content}.{:06x}", digest(Sha256::new_with_prefix(content)) >> 24)
}

/// The token without its checksum.
pub(super) fn content(token: &str) -> Result<&str, Fault> {
    let content = token.rsplit_once('.').map(|(content, _)| content);
    content.filter(|content| add_checksum(content) == token).ok_or_else(invalid_token)
}

/// Reads hexadecimal numbers that are separated by dots.
pub(super) fn numbers<const N: usize>(text: &str) -> Result<[u64; N], Fault> {
    let numbers: Option<Vec<_>> = text.splitn(N, '.').map(|it| u64::from_str_radix(it, 16).ok()).collect();
    numbers.and_then(|it| it.try_into().ok()).ok_or_else(invalid_token)
}
