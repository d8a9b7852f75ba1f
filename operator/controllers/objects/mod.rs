//! Reads and changes the objects in a broker. Nothing here calls Kubernetes.
//!
//! - `declared_object`, `bindings`, `limits`: make the broker match a spec.
//! - `differences`: compares an object with its spec.
//! - `preview`: asks the broker whether a change would lose messages.
//! - `ownership`: marks the objects that the operator created.
//! - `saved_bindings`: preserves bindings while their queue or exchange is recreated.

pub mod bindings;
pub mod declared_object;
pub mod differences;
pub mod limits;
pub mod ownership;
pub mod preview;
mod saved_bindings;
