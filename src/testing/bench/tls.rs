//! Generates a certificate and the TLS configuration for a Fairlead that the benchmark starts.

use crate::error::Error;
use clap::ValueEnum;
use fairlead_client::Tls;
use fairlead_tls::ClientSettings;
use serde_json::json;
use std::io;
use std::path::{Path, PathBuf};

/// The name of the configuration's file.
pub const CONFIGURATION: &str = "tls.yaml";

/// The transport of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Transport {
    /// TCP without TLS
    Plain,
    /// TLS 1.3, with an ECDSA P-256 certificate that is generated for the measurement
    Tls,
}

/// Writes certificate, key and [`CONFIGURATION`] into `folder`. Returns what a client needs.
pub fn prepare(folder: &Path) -> Result<Tls, Error> {
    let (certificate, key) = write_identity(folder)?;
    // JSON is YAML, with every path quoted properly.
    let configuration = json!({"tls": {
        "certificate": certificate.to_string_lossy(),
        "key": key.to_string_lossy(),
        "amqp": "127.0.0.1:0",
        "http": "127.0.0.1:0",
    }});
    write(folder, CONFIGURATION, format!("{configuration:#}"))?;
    Ok(Tls::new(ClientSettings { authorities: Some(certificate), identity: None }))
}

/// Writes one certificate for all nodes into `folder`. Returns the value of `cluster.tls`.
pub fn prepare_links(folder: &Path) -> Result<String, Error> {
    let (certificate, key) = write_identity(folder)?;
    let (certificate, key) = (certificate.to_string_lossy(), key.to_string_lossy());
    Ok(json!({"certificate": certificate, "key": key, "authorities": certificate}).to_string())
}

/// Returns the paths of a new self-signed certificate and of its key.
fn write_identity(folder: &Path) -> Result<(PathBuf, PathBuf), Error> {
    let made = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).and_then(|key| {
        Ok((rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?.self_signed(&key)?, key))
    });
    let (certificate, key) = made.map_err(io::Error::other).map_err(Error::system("make a certificate"))?;
    Ok((write(folder, "tls.crt", certificate.pem())?, write(folder, "tls.key", key.serialize_pem())?))
}

fn write(folder: &Path, name: &str, text: String) -> Result<PathBuf, Error> {
    let path = std::path::absolute(folder.join(name)).map_err(Error::system("find the current directory"))?;
    match std::fs::write(&path, text) {
        Ok(()) => Ok(path),
        Err(source) => Err(Error::File { path, source }),
    }
}
