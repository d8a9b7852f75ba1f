//! Encrypts or decrypts the records of one direction with one key, in the caller's memory.
//!
//! ```text
//! TLS 1.3            header | text, type, padding | tag     RFC 8446, clause 5.2
//! TLS 1.2, AES-GCM   header | end of the nonce | text | tag  RFC 5288, clause 3
//! TLS 1.2, ChaCha20  header | text | tag                    RFC 7905, clause 2
//! ```

use super::Fault;
use super::framing::{HEADER, TEXT_MAX};
use ring::aead::{self, Aad, LessSafeKey, NONCE_LEN, UnboundKey};
use rustls::crypto::cipher::{Iv, Nonce, make_tls12_aad};
use rustls::{AlertDescription, ConnectionTrafficSecrets as Secrets, ContentType, Error, ProtocolVersion};

/// The bytes of the tag, with all three algorithms.
const TAG: usize = 16;
/// The bytes of a block of AES.
const BLOCK: usize = 16;
/// The most blocks for a key of AES-GCM: those of 2^24 full records. Spec: RFC 8446, clause 5.5.
const AES_BLOCKS_MAX: u64 = (1 << 24) * (TEXT_MAX / BLOCK) as u64;

pub struct Cipher {
    key: LessSafeKey,
    iv: Iv,
    sequence: u64,
    pub is_tls13: bool,
    /// The bytes of the nonce that stand in each record.
    explicit_nonce: usize,
    /// How many blocks the key may still encrypt. Each record takes one more for its tag.
    pub blocks_left: u64,
}

impl Cipher {
    pub fn new((sequence, secrets): (u64, Secrets), is_tls13: bool) -> Result<Cipher, Fault> {
        let (algorithm, key, iv, is_aes) = match secrets {
            Secrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv, true),
            Secrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv, true),
            Secrets::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv, false),
            _ => return Err(Fault::internal("an unknown cipher: expected AES-GCM or ChaCha20-Poly1305")),
        };
        let key = LessSafeKey::new(UnboundKey::new(algorithm, key.as_ref()).map_err(Fault::internal)?);
        let explicit_nonce = if is_aes && !is_tls13 { 8 } else { 0 };
        let blocks_left = if is_aes { AES_BLOCKS_MAX } else { u64::MAX };
        Ok(Cipher { key, iv, sequence, is_tls13, explicit_nonce, blocks_left })
    }

    /// The number and the nonce of the next record. None is given twice.
    fn next_nonce(&mut self) -> Result<(u64, [u8; NONCE_LEN]), Fault> {
        let sequence = self.sequence;
        self.sequence = sequence.checked_add(1).ok_or_else(|| Fault::internal("too many TLS records"))?;
        Ok((sequence, Nonce::new(&self.iv, sequence).0))
    }

    /// Appends a record to `out`. `fill` appends its text, of at most [`TEXT_MAX`] bytes.
    pub fn seal(
        &mut self,
        kind: ContentType,
        out: &mut Vec<u8>,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), Fault> {
        let (sequence, nonce) = self.next_nonce()?;
        let start = out.len();
        let outer = if self.is_tls13 { ContentType::ApplicationData } else { kind };
        out.extend_from_slice(&[outer.into(), 3, 3, 0, 0]);
        out.extend_from_slice(&nonce[NONCE_LEN - self.explicit_nonce..]);
        fill(out);
        if self.is_tls13 {
            out.push(kind.into());
        }
        let (front, text) = out[start..].split_at_mut(HEADER + self.explicit_nonce);
        let length = (self.explicit_nonce + text.len() + TAG) as u16;
        front[3..HEADER].copy_from_slice(&length.to_be_bytes());
        self.blocks_left = self.blocks_left.saturating_sub(text.len().div_ceil(BLOCK) as u64 + 1);
        let of_tls12 = make_tls12_aad(sequence, kind, ProtocolVersion::TLSv1_2, text.len());
        let aad = Aad::from(if self.is_tls13 { &*front } else { &of_tls12 });
        let sealed =
            self.key.seal_in_place_separate_tag(aead::Nonce::assume_unique_for_key(nonce), aad, text);
        // No plain text may stay among what is sent.
        let tag = sealed.inspect_err(|_| out.truncate(start)).map_err(Fault::internal)?;
        out.extend_from_slice(tag.as_ref());
        Ok(())
    }

    /// Decrypts the record `buffer[start..]` to the front of `buffer`. Returns its type and its text.
    pub fn open<'a>(&mut self, buffer: &'a mut [u8], start: usize) -> Result<(ContentType, &'a [u8]), Fault> {
        let forged = || Fault::new(AlertDescription::BadRecordMac, Error::DecryptError);
        let header: [u8; HEADER] = *buffer[start..].first_chunk().ok_or_else(forged)?;
        let text_at = start + HEADER + self.explicit_nonce;
        let length = buffer.len().checked_sub(text_at + TAG).ok_or_else(forged)?;
        if length > TEXT_MAX + usize::from(self.is_tls13) {
            return Err(Fault::too_long());
        }
        let outer = ContentType::from(header[0]);
        if self.is_tls13 && outer != ContentType::ApplicationData {
            return Err(Fault::unexpected(
                "a TLS record is not encrypted: expected none after the handshake",
            ));
        }
        let (sequence, mut nonce) = self.next_nonce()?;
        nonce[NONCE_LEN - self.explicit_nonce..].copy_from_slice(&buffer[start + HEADER..text_at]);
        let of_tls12 =
            make_tls12_aad(sequence, outer, u16::from_be_bytes([header[1], header[2]]).into(), length);
        let aad = Aad::from(if self.is_tls13 { &header[..] } else { &of_tls12 });
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let text = self.key.open_within(nonce, aad, buffer, text_at..).map_err(|_| forged())?;
        if !self.is_tls13 {
            return Ok((outer, text));
        }
        let end = text.iter().rposition(|byte| *byte != 0);
        let end = end.ok_or_else(|| Fault::unexpected("a TLS record has only padding: expected a type"))?;
        Ok((text[end].into(), &text[..end]))
    }
}
