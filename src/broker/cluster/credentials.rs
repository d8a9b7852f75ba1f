//! The credentials of a cluster node: the shared secret, certificates, or both.

use super::SetupError;
use crate::config::Cluster;
use fairlead_cluster::Secrets;
use fairlead_tls::{Identity, Mutual};
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

/// Whoever has seen a handshake can try secrets at home, so a short one is none.
const SECRET_BYTES: RangeInclusive<u64> = 16..=4096;

/// The contents of the files that the section `cluster` names.
pub struct Credentials {
    /// The current secret is empty if there is none.
    pub secrets: Secrets,
    /// `None` if TLS is off.
    pub tls: Option<Arc<Mutual>>,
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    /// One of them cannot be used.
    pub fn read(cluster: &Cluster) -> Result<Credentials, SetupError> {
        let secrets = read_secrets(cluster)?;
        let tls = cluster
            .tls
            .clone()
            .map(|tls| Mutual::new(Identity { certificate: tls.certificate, key: tls.key }, tls.authorities));
        Ok(Credentials { secrets, tls: tls.transpose()?.map(Arc::new) })
    }
}

/// Reads the shared secrets. The file of the previous secret may be missing or empty between rotations.
///
/// # Errors
/// A file cannot be used.
pub fn read_secrets(cluster: &Cluster) -> Result<Secrets, SetupError> {
    let is_unused = |path: &Path| match fs::metadata(path) {
        Ok(metadata) => metadata.len() == 0,
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    };
    let current = cluster.secret_file.as_deref().map(|path| read_secret("secret_file", path));
    let previous = cluster.previous_secret_file.as_deref().filter(|path| !is_unused(path));
    Ok(Secrets {
        current: current.transpose()?.unwrap_or_default(),
        previous: previous.map(|path| read_secret("previous_secret_file", path)).transpose()?,
    })
}

fn read_secret(key: &'static str, path: &Path) -> Result<Vec<u8>, SetupError> {
    let refused = |fault| SetupError::Secret { key, path: path.to_owned(), fault };
    let unreadable = |error| refused(format!("cannot be read ({error})"));
    let check = |bytes| {
        if SECRET_BYTES.contains(&bytes) { Ok(()) } else { Err(refused(format!("has {bytes} bytes"))) }
    };
    check(fs::metadata(path).map_err(unreadable)?.len())?;
    // Some editors end a file with a line break, and others do not.
    let secret = fs::read(path).map_err(unreadable)?.trim_ascii().to_vec();
    check(secret.len() as u64).map(|()| secret)
}
