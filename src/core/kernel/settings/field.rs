//! Connects a row of the table to its typed field, which is what a queue reads.

use super::values::Parsed;
use super::{Limits, Overflow, TimeoutAction};
use crate::delay::RetryType;
use crate::delivery_limits::Rate;

/// The getter and the setter of a field of [`Limits`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    pub(super) get: fn(&Limits) -> Option<Parsed>,
    pub(super) set: fn(&mut Limits, Option<Parsed>),
}

/// The [`Field`] with this path. A boxed group exists only while one of its fields is set, so that a queue can skip
/// a whole feature with one test.
macro_rules! field {
    ($name:ident) => {
        Field {
            get: |limits| limits.$name.as_ref().map(FieldType::to_parsed),
            set: |limits, value| limits.$name = value.and_then(FieldType::from_parsed),
        }
    };
    ($group:ident.$name:ident) => {
        Field {
            get: |limits| limits.$group.as_ref()?.$name.as_ref().map(FieldType::to_parsed),
            set: |limits, value| {
                limits.$group.get_or_insert_default().$name = value.and_then(FieldType::from_parsed);
                limits.$group.take_if(|group| **group == Default::default());
            },
        }
    };
}
pub(super) use field;

/// A type that a field can have.
pub(super) trait FieldType: Sized {
    fn from_parsed(parsed: Parsed) -> Option<Self>;
    fn to_parsed(&self) -> Parsed;
}

/// Each line has a type, its variant of [`Parsed`], and the conversions from and to that variant.
macro_rules! field_types {
    ($($type:ty: $variant:ident($it:ident) => $from:expr, $to:expr;)*) => {$(
        impl FieldType for $type {
            fn from_parsed(parsed: Parsed) -> Option<Self> {
                if let Parsed::$variant($it) = parsed { $from } else { None }
            }

            fn to_parsed(&self) -> Parsed {
                let $it = self;
                $to
            }
        }
    )*};
}

const OVERFLOWS: [Overflow; 3] = [Overflow::DropHead, Overflow::Reject, Overflow::RejectDeadLetter];
const RETRY_TYPES: [RetryType; 4] =
    [RetryType::All, RetryType::Failed, RetryType::Returned, RetryType::Disabled];

field_types! {
    u64: Number(it) => Some(it), Parsed::Number(*it);
    u32: Number(it) => it.try_into().ok(), Parsed::Number((*it).into());
    bool: Number(it) => Some(it != 0), Parsed::Number((*it).into());
    Rate: Number(it) => Some(Rate(it)), Parsed::Number(it.0);
    String: Text(it) => Some(it), Parsed::Text(it.clone());
    Vec<String>: Names(it) => Some(it), Parsed::Names(it.clone());
    TimeoutAction: Number(it) => TimeoutAction::ALL.get(it as usize).copied(), Parsed::Number(*it as u64);
    RetryType: Number(it) => RETRY_TYPES.get(it as usize).copied(), Parsed::Number(*it as u64);
    Overflow: Number(it) => OVERFLOWS.get(it as usize).copied(), match it {
        // Only the arguments of AMQP 0-10 can choose these two.
        Overflow::DropLowest => Parsed::Text("ring".to_owned()),
        Overflow::SelfDestruct => Parsed::Text("self-destruct".to_owned()),
        _ => Parsed::Number(*it as u64),
    };
}
