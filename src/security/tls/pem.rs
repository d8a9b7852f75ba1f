//! Loads certificates, private keys and CA certificates from PEM files.

use crate::{TlsError, provider};
use pkcs8::{PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use sec1::EcPrivateKey;
use sec1::der::{Decode, Encode};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The largest file, in bytes. All public authorities together take a twentieth of it.
const FILE_MAX: u64 = 4 * 1024 * 1024;
const CERTIFICATES: &str = "X.509 certificates in PEM, each from `BEGIN CERTIFICATE` to `END CERTIFICATE`";
const KEY: &str = "a private key in PEM without a passphrase, as written by `openssl pkey -in FILE`";
const KEY_KINDS: &str = "RSA of 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519";

/// A file as it was read. It has no `Debug`, since it may be a key.
#[derive(PartialEq, Eq)]
pub struct PemFile {
    path: PathBuf,
    text: String,
}

impl PemFile {
    /// Reads a file.
    ///
    /// # Errors
    /// It is unreadable or too large.
    pub fn read(path: &Path) -> Result<PemFile, TlsError> {
        let expected = "a readable PEM file of at most 4 MiB";
        let refused = |fault: String| TlsError::File { path: path.to_owned(), fault, expected };
        let unreadable = |error| refused(format!("cannot be read ({error})"));
        let metadata = fs::metadata(path).map_err(unreadable)?;
        if !metadata.is_file() {
            return Err(refused("is not a regular file".to_owned()));
        }
        if metadata.len() > FILE_MAX {
            return Err(refused(format!("has {} bytes", metadata.len())));
        }
        Ok(PemFile::from_text(path, &String::from_utf8_lossy(&fs::read(path).map_err(unreadable)?)))
    }

    /// Takes the contents of a file. Errors name `path`.
    #[must_use]
    pub fn from_text(path: &Path, text: &str) -> PemFile {
        // Files that were joined have byte order marks in the middle too.
        PemFile { path: path.to_owned(), text: text.replace('\u{feff}', "") }
    }

    /// The file's certificates, as authorities to trust.
    pub(crate) fn authorities(&self) -> Result<RootCertStore, TlsError> {
        let mut store = RootCertStore::empty();
        for (number, certificate) in (1..).zip(self.certificates()?) {
            store.add(certificate).map_err(|_| {
                self.refused(
                    format!("has a malformed certificate (number {number} in the file)"),
                    CERTIFICATES,
                )
            })?;
        }
        Ok(store)
    }

    /// The file's certificates, as a chain whose first one belongs to `key`.
    pub(crate) fn with_key(&self, key: &PemFile) -> Result<Arc<SingleCertAndKey>, TlsError> {
        self.chain_with_key(self.certificates()?, key)
    }

    /// As [`PemFile::with_key`], for a chain that begins with the file's certificates.
    pub(crate) fn chain_with_key(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: &PemFile,
    ) -> Result<Arc<SingleCertAndKey>, TlsError> {
        let (private, load) = (key.key()?, |key| provider().key_provider.load_private_key(key));
        let completed = with_public_point(&private, &chain[0]);
        let is_completed = completed.is_some();
        let signer = load(completed.unwrap_or(private));
        if signer.is_err() && is_completed {
            let fault = format!(
                "has an EC key without its public point, and `{}` does not have that point",
                self.path.display()
            );
            return Err(
                key.refused(fault, "the key of the first certificate in that file, on P-256 or P-384")
            );
        }
        let signer = signer.map_err(|_| key.refused("has a key that cannot be used", KEY_KINDS))?;
        let pair = CertifiedKey::new(chain, signer);
        match pair.keys_match() {
            Ok(()) => Ok(Arc::new(pair.into())),
            Err(rustls::Error::InconsistentKeys(_)) => Err(key.refused(
                format!("has a key that does not match `{}`", self.path.display()),
                "the key of the first certificate in that file",
            )),
            Err(error) => Err(self.refused(
                format!("begins with a certificate that cannot be used ({error})"),
                "an X.509 version 3 certificate",
            )),
        }
    }

    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        // The parser would skip the second certificate, and clients would get an incomplete chain.
        if self.text.contains("----------BEGIN") {
            return Err(self.refused("has no line break between two PEM sections", CERTIFICATES));
        }
        match CertificateDer::pem_slice_iter(self.text.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(found) if found.is_empty() && self.text.contains("BEGIN TRUSTED CERTIFICATE") => Err(self
                .refused(
                    "has only `TRUSTED CERTIFICATE` sections",
                    "plain certificates, as written by `openssl x509 -in FILE -clrtrust`",
                )),
            Ok(found) if found.is_empty() => Err(self.refused("has no certificate", CERTIFICATES)),
            Ok(found) => Ok(found),
            Err(_) => Err(self.refused("is truncated or malformed", CERTIFICATES)),
        }
    }

    fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        if ["BEGIN ENCRYPTED", "Proc-Type: 4,ENCRYPTED"].iter().any(|mark| self.text.contains(mark)) {
            return Err(self.refused("has an encrypted key", KEY));
        }
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| {
            let missing = matches!(error, pem::Error::NoItemsFound);
            self.refused(if missing { "has no private key" } else { "is truncated or malformed" }, KEY)
        })
    }

    fn refused(&self, fault: impl Into<String>, expected: &'static str) -> TlsError {
        TlsError::File { path: self.path.clone(), fault: fault.into(), expected }
    }
}

/// An EC key without its public point, completed with the point of the certificate. Java leaves the point out, as RFC 5915
/// allows, and ring needs it. Ring checks that the two belong together.
fn with_public_point(
    key: &PrivateKeyDer<'_>,
    certificate: &CertificateDer<'_>,
) -> Option<PrivateKeyDer<'static>> {
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(key) => {
            PrivateKeyInfoRef::from_der(key.secret_pkcs8_der()).ok()?.private_key.as_bytes()
        }
        other => other.secret_der(),
    };
    let key = EcPrivateKey::from_der(sec1).ok().filter(|key| key.public_key.is_none())?;
    let public = ParsedCertificate::try_from(certificate).ok()?.subject_public_key_info();
    let public_key = SubjectPublicKeyInfoRef::from_der(&public).ok()?.subject_public_key.as_bytes();
    Some(PrivateKeyDer::Sec1(EcPrivateKey { public_key, ..key }.to_der().ok()?.into()))
}
