//! Generates a certificate and the TLS configuration for a Fairlead that the benchmark starts.

use crate::error::Error;
use clap::ValueEnum;
use fairlead_client::Tls;
use fairlead_tls::ClientSettings;
use serde_json::json;
use std::io;
use std::path::Path;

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
    let made = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).and_then(|key| {
        Ok((rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?.self_signed(&key)?, key))
    });
    let (certificate, key) = made.map_err(io::Error::other).map_err(Error::system("make a certificate"))?;
    let write = |name: &str, text: String| {
        let path =
            std::path::absolute(folder.join(name)).map_err(Error::system("find the current directory"))?;
        match std::fs::write(&path, text) {
            Ok(()) => Ok(path),
            Err(source) => Err(Error::File { path, source }),
        }
    };
    let certificate = write("tls.crt", certificate.pem())?;
    let key = write("tls.key", key.serialize_pem())?;
    // JSON is YAML, with every path quoted properly.
    let configuration = json!({"tls": {
        "certificate": certificate.to_string_lossy(),
        "key": key.to_string_lossy(),
        "amqp": "127.0.0.1:0",
        "http": "127.0.0.1:0",
    }});
    write(CONFIGURATION, format!("{configuration:#}"))?;
    Ok(Tls::new(ClientSettings { authorities: Some(certificate), identity: None }))
}
