//! Plain data that all components share: the settings, and the state that administrators create.

pub(crate) mod access;
pub(crate) mod administered;
pub(crate) mod encoding;
pub(crate) mod explain;
pub(crate) mod settings;
