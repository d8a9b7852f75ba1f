//! Plain data that all components share: the settings, and the state that administrators create.

pub(crate) mod administered;
pub(crate) mod explain;
pub(crate) mod settings;
