//! The credentials of a cluster node: the shared secret, certificates, or both.

use super::SetupError;
use crate::config::Cluster;
use fairlead_tls::{Identity, Mutual};
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

/// Whoever has seen a handshake can try secrets at home, so a short one is none.
const SECRET_BYTES: RangeInclusive<u64> = 16..=4096;

/// The contents of the files that the section `cluster` names.
pub struct Credentials {
    /// Empty if there is none.
    pub secret: Vec<u8>,
    /// `None` if TLS is off.
    pub tls: Option<Arc<Mutual>>,
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    /// One of them cannot be used.
    pub fn read(cluster: &Cluster) -> Result<Credentials, SetupError> {
        let secret = cluster.secret_file.as_deref().map(read_secret).transpose()?.unwrap_or_default();
        let tls = cluster
            .tls
            .clone()
            .map(|tls| Mutual::new(Identity { certificate: tls.certificate, key: tls.key }, tls.authorities));
        Ok(Credentials { secret, tls: tls.transpose()?.map(Arc::new) })
    }
}

fn read_secret(path: &Path) -> Result<Vec<u8>, SetupError> {
    let refused = |fault| SetupError::Secret { path: path.to_owned(), fault };
    let unreadable = |error| refused(format!("cannot be read ({error})"));
    let check = |bytes| {
        if SECRET_BYTES.contains(&bytes) { Ok(()) } else { Err(refused(format!("has {bytes} bytes"))) }
    };
    check(fs::metadata(path).map_err(unreadable)?.len())?;
    // Some editors end a file with a line break, and others do not.
    let secret = fs::read(path).map_err(unreadable)?.trim_ascii().to_vec();
    check(secret.len() as u64).map(|()| secret)
}
