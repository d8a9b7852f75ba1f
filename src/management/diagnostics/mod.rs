//! Read-only queries that explain the state of the broker.

use crate::openapi::Routes;

pub(crate) fn add(_routes: &mut Routes) {}
