//! The protocols in which messages arrive. The kernel and the engine ask for their traits instead of naming them.

/// Derives the list and the decoder from the variants, so that neither can miss one.
macro_rules! origins {
    ($($(#[$doc:meta])* $name:ident = $byte:literal,)*) => {
        /// The protocol whose encoding a message's head has. Its number is stored, and sent to other nodes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Origin {
            $($(#[$doc])* $name = $byte,)*
        }

        impl Origin {
            /// All origins, in the order of their numbers.
            pub const ALL: &[Origin] = &[$(Origin::$name),*];

            /// The origin with this number.
            #[inline]
            #[must_use]
            pub const fn from_byte(byte: u8) -> Option<Origin> {
                match byte {
                    $($byte => Some(Origin::$name),)*
                    _ => None,
                }
            }
        }
    };
}

origins! {
    /// AMQP 0-9-1: property flags and property list of the content header.
    Amqp091 = 0,
    /// AMQP 0-10: the header segment.
    Amqp010 = 1,
    /// AMQP 1.0: the sections in front of the body.
    Amqp100 = 2,
}

/// The properties of a protocol that the engine has to know.
#[derive(Clone, Copy, Debug)]
pub struct ProtocolTraits {
    /// Whether its clients repeat an unconfirmed publish after a lost connection, but give up after a refusal.
    pub resends_after_reconnect: bool,
    /// Whether confirms wait while a queue is above its flow threshold.
    pub flow_delays_confirms: bool,
    /// Whether credit is a delivery count, which the adapter can also take from publishers.
    pub has_absolute_credit: bool,
    /// Whether [`HeadReader::size`](crate::message::HeadReader::size) differs from the length of head and body.
    pub has_own_size: bool,
}

impl Origin {
    /// The origin of a message without a head, for which all readers find nothing.
    pub const OF_EMPTY_HEAD: Origin = Origin::Amqp091;
    /// The encoding in which the annotations of an overlay are stored.
    pub const OF_ANNOTATIONS: Origin = Origin::Amqp100;

    /// The properties of the protocol.
    #[inline]
    #[must_use]
    pub const fn traits(self) -> ProtocolTraits {
        match self {
            Origin::Amqp091 => ProtocolTraits {
                resends_after_reconnect: false,
                flow_delays_confirms: false,
                has_absolute_credit: false,
                has_own_size: false,
            },
            Origin::Amqp010 => ProtocolTraits {
                resends_after_reconnect: true,
                flow_delays_confirms: true,
                has_absolute_credit: false,
                has_own_size: true,
            },
            Origin::Amqp100 => ProtocolTraits {
                resends_after_reconnect: false,
                flow_delays_confirms: true,
                has_absolute_credit: true,
                has_own_size: false,
            },
        }
    }
}
