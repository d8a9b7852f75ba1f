//! The encoding of records and messages that contain node or run ids.
//!
//! `Codec` and the id types belong to two crates that do not depend on each other, so the orphan rule keeps the ids
//! from implementing it. [`Field`] covers both, and encodes an id exactly like its integer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fairlead_consensus::Error;
use fairlead_consensus::codec::Codec;

use crate::{NodeId, RunId};

/// A field of a record or a message. `Kind` is always inferred, and only keeps the implementations from overlapping.
pub trait Field<Kind>: Sized {
    fn put_field(&self, out: &mut Vec<u8>);
    fn get_field(input: &mut Bytes) -> Result<Self, Error>;
}

/// The kind of a field that implements `Codec`.
pub enum Plain {}
/// The kind of an id, or of a collection with ids as its keys.
pub enum Id {}

impl<T: Codec> Field<Plain> for T {
    fn put_field(&self, out: &mut Vec<u8>) {
        self.put(out);
    }

    fn get_field(input: &mut Bytes) -> Result<Self, Error> {
        T::get(input)
    }
}

impl Field<Id> for NodeId {
    fn put_field(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn get_field(input: &mut Bytes) -> Result<Self, Error> {
        u64::get(input).map(NodeId)
    }
}

impl Field<Id> for RunId {
    fn put_field(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn get_field(input: &mut Bytes) -> Result<Self, Error> {
        u32::get(input).map(RunId)
    }
}

impl Field<Id> for BTreeSet<NodeId> {
    fn put_field(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|node| node.put_field(out));
    }

    fn get_field(input: &mut Bytes) -> Result<Self, Error> {
        Ok(Vec::<u64>::get(input)?.into_iter().map(NodeId).collect())
    }
}

impl<V: Codec> Field<Id> for BTreeMap<NodeId, V> {
    fn put_field(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        for (node, value) in self {
            node.put_field(out);
            value.put(out);
        }
    }

    fn get_field(input: &mut Bytes) -> Result<Self, Error> {
        Ok(Vec::<(u64, V)>::get(input)?.into_iter().map(|(node, value)| (NodeId(node), value)).collect())
    }
}

/// Like `fairlead_consensus::codec!`, and with the same bytes, for a type whose named fields include ids.
macro_rules! codec_with_ids {
    (struct $name:ty { $($field:ident),* }) => {
        impl fairlead_consensus::codec::Codec for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::ids::Field::put_field(&self.$field, out);)*
            }

            fn get(input: &mut bytes::Bytes) -> Result<Self, fairlead_consensus::Error> {
                Ok(Self { $($field: $crate::ids::Field::get_field(input)?),* })
            }
        }
    };
    (enum $name:ty { $($tag:literal => $variant:ident $({ $($field:ident),* })?),* $(,)? }) => {
        impl fairlead_consensus::codec::Codec for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $({ $($field),* })? => {
                        out.push($tag);
                        $($($crate::ids::Field::put_field($field, out);)*)?
                    })*
                }
            }

            fn get(input: &mut bytes::Bytes) -> Result<Self, fairlead_consensus::Error> {
                match <u8 as fairlead_consensus::codec::Codec>::get(input)? {
                    $($tag => Ok(Self::$variant $({ $($field: $crate::ids::Field::get_field(input)?),* })?),)*
                    tag => Err(fairlead_consensus::codec::unknown(stringify!($name), tag)),
                }
            }
        }
    };
}

pub(crate) use codec_with_ids;
