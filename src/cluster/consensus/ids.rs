//! The encoding of node and run ids, which is that of their integers.

use crate::Error;
use crate::codec::Codec;
use bytes::Bytes;
use fairlead_cluster_api::{NodeId, RunId};

impl Codec for NodeId {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Codec::get(input).map(NodeId)
    }
}

impl Codec for RunId {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Codec::get(input).map(RunId)
    }
}
