//! The pinned versions of the programs and earlier releases that tests use.

/// The version of axe-core, which checks the accessibility of the console.
pub(super) const AXE: &str = "4.14.2";
pub(super) const KEYCLOAK: &str = "26.4.7";
pub(super) const OIDC_PROVIDER: &str = "9.17.0";
/// The version of Testcontainers for Java.
pub(super) const TESTCONTAINERS: &str = "2.0.5";
/// The version of Spring AMQP.
pub(super) const SPRING: &str = "4.2.1";
/// Apache Qpid's JMS client: the last one over AMQP 0-10, and that of MRG-M 2.
pub(super) const JMS_CLIENTS: [&str; 2] = ["6.4.0", "0.18"];
/// The version of Qpid JMS, the JMS client for AMQP 1.0.
pub(super) const QPID_JMS: &str = "2.11.0";
/// The RabbitMQ versions of the differential test.
pub(super) const RABBITMQ: [&str; 2] = ["3.13.7", "4.2.5"];
/// The version of `rabbitmqadmin` in Rust.
pub(super) const RABBITMQADMIN: &str = "2.35.0";
/// The version of the S3-compatible server.
pub(super) const SEAWEEDFS: &str = "4.18";
pub(super) const MOSQUITTO: &str = "2.0.20";
/// The version of Helm 4. The test cluster has Helm 3.
pub(super) const HELM_4: &str = "4.2.0";
/// The Debian release on which the package is tested.
pub(super) const DEBIAN: &str = "bookworm";
/// A promised commit whose stored data must open. It has cluster format 1.
pub(super) const EARLIER_RELEASE: &str = "2b5480d";
/// A promised commit whose stored data must open. It has replicated queues and cluster format 9.
pub(super) const PREVIOUS_RELEASE: &str = "3d2e9f7";
/// The last promised commit before the first release. It has cluster format 15.
pub(super) const LATEST_RELEASE: &str = "ad7aede";
/// Version 1.0.0-rc.1, from which clusters upgrade node by node. It has cluster format 16.
pub(super) const RC_1_RELEASE: &str = "4983503";
