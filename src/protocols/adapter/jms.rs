//! The names in which the JMS clients of two protocols differ, for the adapters that translate between them.

/// The header for `JMSType` in AMQP 0-10. In AMQP 1.0, that is the subject.
pub const JMS_TYPE_0_10: &str = "x-jms-type";
/// The content type of a JMS `ObjectMessage` in AMQP 0-10.
pub const JAVA_OBJECT_0_10: &str = "application/java-object-stream";
/// The content type of a JMS `ObjectMessage` in AMQP 1.0.
pub const JAVA_OBJECT_1_0: &str = "application/x-java-serialized-object";
