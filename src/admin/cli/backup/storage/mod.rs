//! Reads and writes whole objects in a location. Keys are relative to the location, with `/` between their components.
//!
//! - `directory`: a directory of the file system
//! - `bucket`: a prefix in an S3 bucket
//! - `settings`: the `AWS_*` variables
//! - `http`: the HTTP client for buckets and credentials

mod bucket;
mod directory;
mod http;
mod settings;

use super::outcome::{Failure, Reason};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

const LOCATION_BYTES: usize = 700;

/// The direct children of a directory or prefix.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) directories: Vec<String>,
    /// Names and sizes.
    pub(super) objects: Vec<(String, u64)>,
}

pub(super) trait Storage: Send + Sync {
    /// The location, for messages and results.
    fn location(&self) -> String;

    /// Reads an object. Returns `None` if it does not exist.
    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Failure>;

    /// Stores an object durably. It may be incomplete after a failure.
    fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure>;

    /// Stores an object atomically and durably. An existing object stays, which is not a failure.
    fn create(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure>;

    /// Lists a directory. One that does not exist is empty.
    fn list(&self, directory: &str) -> Result<Listing, Failure>;

    /// Deletes these objects of a directory, if they exist.
    fn delete(&self, directory: &str, names: &[String]) -> Result<(), Failure>;
}

enum Location<'a> {
    Bucket { bucket: &'a str, prefix: &'a str },
    Directory(PathBuf),
}

/// Errors do not repeat an invalid location, because a URL may contain credentials.
fn parse(location: &str) -> Result<Location<'_>, Failure> {
    let invalid = |expected: &str| {
        Reason::InvalidArgument.because(format!("the location is invalid, expected {expected}"))
    };
    if location.len() > LOCATION_BYTES || location.contains(char::is_control) {
        return Err(invalid(&format!("at most {LOCATION_BYTES} bytes without control characters")));
    }
    let Some(rest) = location.strip_prefix("s3://") else {
        let path = std::path::absolute(location).ok().filter(|_| !location.contains(":/"));
        let path = path.ok_or_else(|| invalid("s3://BUCKET/PREFIX or a directory"))?;
        return Ok(Location::Directory(path.components().collect()));
    };
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let prefix = prefix.trim_matches('/');
    if !super::manifest::is_name(bucket) {
        return Err(invalid(
            "s3://BUCKET/PREFIX with letters, digits, '.', '_' or '-' in the name of the bucket",
        ));
    }
    if !prefix.is_empty() && prefix.split('/').any(|part| ["", ".", ".."].contains(&part)) {
        return Err(invalid("a prefix without '//', '.' and '..'"));
    }
    Ok(Location::Bucket { bucket, prefix })
}

/// The same text for all spellings of a location.
pub(super) fn canonical(location: &str) -> Result<String, Failure> {
    Ok(match parse(location)? {
        Location::Bucket { bucket, prefix } => bucket::url(bucket, prefix),
        Location::Directory(path) => path.display().to_string(),
    })
}

pub(super) fn open(location: &str) -> Result<Arc<dyn Storage>, Failure> {
    Ok(match parse(location)? {
        Location::Bucket { bucket, prefix } => Arc::new(bucket::Bucket::open(bucket, prefix)?),
        Location::Directory(path) => Arc::new(directory::Directory(path)),
    })
}

pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_have_one_spelling() {
        for (given, expected) in
            [("s3://b", "s3://b"), ("s3://b/", "s3://b"), ("s3://b/p/q/", "s3://b/p/q"), ("/a/./b/", "/a/b")]
        {
            assert_eq!(canonical(given).unwrap(), expected);
        }
    }

    #[test]
    fn invalid_locations_are_refused_without_being_repeated() {
        for given in
            ["", "s3://", "s3:/b", "gs://b", "s3://key:secret@b", "https://key:secret@b", "s3://b/../c"]
        {
            let failure = canonical(given).unwrap_err();
            assert_eq!(failure.reason, Reason::InvalidArgument, "{given}");
            assert!(!failure.message.contains("secret"));
        }
    }
}
