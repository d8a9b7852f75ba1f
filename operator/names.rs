//! The names by which the operator marks its changes to Kubernetes objects.

/// The field manager of our changes. Fields that others have written in the same objects stay theirs.
pub const MANAGER: &str = "fairlead-operator";
/// The finalizer that keeps an object until its counterpart in the broker is gone.
pub const FINALIZER: &str = "fairlead.dev/cleanup";
