//! Plain data that all components share: the settings, and the state that administrators create.

mod access;
mod administered;
mod decoding;
mod directory;
mod encoding;
mod explain;
mod place;
mod settings;
mod subject;

pub(crate) use access::{ADMINISTRATOR, NO_LIMIT};
pub use access::{DeclaredAccess, Holder, Identity, Limit, Permission, TopicPermission};
pub use administered::AnnotationKey;
pub(crate) use administered::{
    AdministeredChange, AdministeredState, Basis, Grants, HostMetadata, PreviousPassword, User,
};
pub(crate) use decoding::{DecodeError, decode, decode_next};
pub(crate) use directory::{Directory, LEFT, LISTED_USERS, RightsText, record_key};
pub(crate) use encoding::{encode_compact, encode_named, write_compact, write_named};
pub use explain::explain;
pub(crate) use settings::DEFAULT_HOST;
pub use settings::{DeclarationRules, DeclaredHost, Settings};
pub(crate) use subject::Pin;
pub use subject::{Admission, Login, Owner, Subject, UserId};

pub(crate) use place::{MAX_GROUPS, Place, group_of, replicated_id};
