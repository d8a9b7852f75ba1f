//! The configuration of TLS.

use crate::config::yaml::section::Section;
use crate::config::yaml::values::{address, boolean, choice, integer, text};
use fairlead_tls::{MAX_INTERMEDIATES, Settings, UserFrom};
use std::net::SocketAddr;
use std::path::PathBuf;

const USER_FROM: [(&str, UserFrom); 6] = [
    ("common_name", UserFrom::CommonName),
    ("subject", UserFrom::Subject),
    ("rabbitmq_subject", UserFrom::RabbitmqSubject),
    ("dns", UserFrom::Dns),
    ("email", UserFrom::Email),
    ("uri", UserFrom::Uri),
];

/// TLS, where it is on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The certificates, and what is asked of clients.
    pub settings: Settings,
    /// The address for AMQP.
    pub amqp: SocketAddr,
    /// The address for HTTP.
    pub http: SocketAddr,
    /// The address for MQTT alone.
    pub mqtt: Option<SocketAddr>,
    /// The address for STOMP alone.
    pub stomp: Option<SocketAddr>,
    /// Whether the plain AMQP port takes TLS too.
    pub on_plain_port: bool,
}

impl Tls {
    /// `None` if there is no certificate.
    pub(super) fn read(section: &Section) -> Option<Tls> {
        let file = |key| section.optional(key, text).filter(|path| !path.is_empty()).map(PathBuf::from);
        let [certificate, key, intermediates, client_authorities] =
            ["certificate", "key", "intermediates", "client_authorities"].map(file);
        let [amqp, http] = ["amqp", "http"].map(|key| section.optional(key, address));
        let [mqtt, stomp] = ["mqtt", "stomp"].map(|key| super::listeners::optional_address(section, key));
        let on_plain_port = section.required("on_plain_port", boolean);
        let require_client_certificate = section.required("require_client_certificate", boolean);
        let max_intermediates = section.required("max_intermediates", integer(0..=MAX_INTERMEDIATES));
        let user_from = section.required("user_from", choice(&USER_FROM));
        for (name, is_given, needed, file) in [
            ("certificate", certificate.is_some(), "key", &key),
            ("key", key.is_some(), "certificate", &certificate),
            ("intermediates", intermediates.is_some(), "certificate", &certificate),
            ("on_plain_port", on_plain_port, "certificate", &certificate),
            ("mqtt", mqtt.is_some(), "certificate", &certificate),
            ("stomp", stomp.is_some(), "certificate", &certificate),
            ("client_authorities", client_authorities.is_some(), "certificate", &certificate),
            (
                "require_client_certificate",
                require_client_certificate,
                "client_authorities",
                &client_authorities,
            ),
        ] {
            if is_given && file.is_none() {
                section.fault(name, format!("set without tls.{needed}, expected both"));
            }
        }
        let settings = Settings {
            certificate: certificate?,
            key: key?,
            intermediates,
            client_authorities,
            require_client_certificate,
            max_intermediates,
            user_from,
        };
        Some(Tls { settings, amqp: amqp?, http: http?, mqtt, stomp, on_plain_port })
    }
}
