//! Files in PEM become certificates, keys and authorities.

use crate::{TlsError, provider};
use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The largest file, in bytes. All public authorities together take a twentieth of it.
const FILE_MAX: u64 = 4 * 1024 * 1024;
const CERTIFICATES: &str = "X.509 certificates in PEM, each from `BEGIN CERTIFICATE` to `END CERTIFICATE`";
const KEY: &str = "a private key in PEM without a passphrase, as `openssl pkey -in FILE` writes it";
const KEY_KINDS: &str = "RSA of 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519";

/// A file as it was read. It has no `Debug`, since it may be a key.
#[derive(PartialEq, Eq)]
pub struct PemFile {
    path: PathBuf,
    text: String,
}

impl PemFile {
    pub fn read(path: &Path) -> Result<PemFile, TlsError> {
        let expected = "a readable file in PEM of at most 4 MiB";
        let refused = |fault: String| TlsError::File { path: path.to_owned(), fault, expected };
        let unreadable = |error| refused(format!("cannot be read ({error})"));
        let metadata = fs::metadata(path).map_err(unreadable)?;
        if !metadata.is_file() {
            return Err(refused("is not a regular file".to_owned()));
        }
        if metadata.len() > FILE_MAX {
            return Err(refused(format!("has {} bytes", metadata.len())));
        }
        // Files that were joined have byte order marks in the middle too.
        let text = String::from_utf8_lossy(&fs::read(path).map_err(unreadable)?).replace('\u{feff}', "");
        Ok(PemFile { path: path.to_owned(), text })
    }

    /// The file's certificates, as authorities to trust.
    pub fn authorities(&self) -> Result<RootCertStore, TlsError> {
        let mut store = RootCertStore::empty();
        for (number, certificate) in (1..).zip(self.certificates()?) {
            store.add(certificate).map_err(|_| {
                self.refused(format!("has a malformed certificate (number {number})"), CERTIFICATES)
            })?;
        }
        Ok(store)
    }

    /// The file's certificates, as a chain whose first one belongs to `key`.
    pub fn with_key(&self, key: &PemFile) -> Result<Arc<SingleCertAndKey>, TlsError> {
        let chain = self.certificates()?;
        let signer = provider().key_provider.load_private_key(key.key()?);
        let signer = signer.map_err(|_| key.refused("has a key that cannot be used", KEY_KINDS))?;
        let pair = CertifiedKey::new(chain, signer);
        match pair.keys_match() {
            Ok(()) => Ok(Arc::new(pair.into())),
            Err(rustls::Error::InconsistentKeys(_)) => Err(key.refused(
                format!("has a key that does not fit `{}`", self.path.display()),
                "the key of the first certificate in that file",
            )),
            Err(error) => Err(self.refused(
                format!("begins with a certificate that cannot be used ({error})"),
                "a certificate of X.509 version 3",
            )),
        }
    }

    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        match CertificateDer::pem_slice_iter(self.text.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(found) if found.is_empty() => Err(self.refused("has no certificate", CERTIFICATES)),
            Ok(found) => Ok(found),
            Err(_) => Err(self.refused("is cut off or malformed", CERTIFICATES)),
        }
    }

    fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        if ["BEGIN ENCRYPTED", "Proc-Type: 4,ENCRYPTED"].iter().any(|mark| self.text.contains(mark)) {
            return Err(self.refused("has an encrypted key", KEY));
        }
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| {
            let missing = matches!(error, pem::Error::NoItemsFound);
            self.refused(if missing { "has no private key" } else { "is cut off or malformed" }, KEY)
        })
    }

    fn refused(&self, fault: impl Into<String>, expected: &'static str) -> TlsError {
        TlsError::File { path: self.path.clone(), fault: fault.into(), expected }
    }
}
