//! A location that is a prefix in an S3 bucket. Every object is written with one request, so a failure leaves no
//! multipart upload behind.

use super::http::{NO_SUCH_KEY, NoResponse, Refusal};
use super::{Listing, Storage, settings};
use crate::backup::outcome::{Failure, Reason};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use tokio::runtime::{Builder, Runtime};
use ureq::http::StatusCode;

pub(super) struct Bucket {
    client: AmazonS3,
    /// Only drives the timers between retries. Each request runs on the thread that waits for it.
    runtime: Runtime,
    name: String,
    prefix: String,
}

pub(super) fn url(bucket: &str, prefix: &str) -> String {
    format!("s3://{bucket}/{prefix}").trim_end_matches('/').to_owned()
}

fn cause<T: std::error::Error + 'static>(error: &Error) -> Option<&T> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |error| error.source()).find_map(|error| error.downcast_ref())
}

fn has_status(error: &Error, status: StatusCode) -> bool {
    cause::<Refusal>(error).is_some_and(|refusal| refusal.status == status)
}

fn is_missing(error: &Error) -> bool {
    cause::<Refusal>(error).is_some_and(|refusal| refusal.code.as_deref() == Some(NO_SUCH_KEY))
}

/// The reason for a refusal, and a remedy.
fn classify(refusal: &Refusal) -> (Reason, &'static str) {
    let code = refusal.code.as_deref().unwrap_or_default();
    match (refusal.status.as_u16(), code) {
        (_, "NoSuchBucket") => (Reason::BucketNotFound, "; create the bucket, or check its name"),
        (_, "InvalidObjectState") => {
            (Reason::BackupArchived, "; the backup is archived, so restore its objects in S3 first")
        }
        (507, _) => (Reason::StorageFull, ""),
        _ if code.contains("Quota") || code.contains("StorageFull") => (Reason::StorageFull, ""),
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
            (Reason::StorageMisconfigured, "; check that AWS_REGION is the region of the bucket")
        }
        (_, "RequestTimeTooSkewed") => (Reason::StorageAccessDenied, "; check the clock of this machine"),
        (401 | 403, _)
        | (_, "InvalidToken" | "ExpiredToken" | "InvalidIdentityToken" | "ExpiredTokenException") => {
            (Reason::StorageAccessDenied, "; check the credentials and their permissions")
        }
        (404, "") => (Reason::StorageError, "; check the endpoint, and any proxy in front of the server"),
        (502..=504, _) => (Reason::StorageUnreachable, ""),
        _ => (Reason::StorageError, ""),
    }
}

/// Explains an error without object_store's text, which may quote a response with credentials.
fn failure(action: &str, error: &Error) -> Failure {
    if let Some(refusal) = cause::<Refusal>(error) {
        let (reason, remedy) = classify(refusal);
        return reason.because(format!("cannot {action}: {refusal}{remedy}"));
    }
    if let Some(key) = cause::<object_store::path::Error>(error) {
        return Reason::StorageError
            .because(format!("cannot {action}: {key}; rename or delete the objects with that key"));
    }
    let Some(silence) = cause::<NoResponse>(error) else {
        return Reason::StorageError
            .because(format!("cannot {action}: the response is not that of an S3 server"));
    };
    let reason = match silence.cause {
        ureq::Error::BodyExceedsLimit(_) => Reason::BackupDamaged,
        _ => Reason::StorageUnreachable,
    };
    reason.because(format!("cannot {action}: {silence}"))
}

/// Explains why STS or the Pod Identity agent has provided no credentials.
fn credentials_failure(error: &Error) -> Failure {
    const ACTION: &str = "get credentials for the bucket";
    let failure = failure(ACTION, error);
    match cause::<Refusal>(error) {
        Some(refusal) if refusal.status.is_client_error() => {
            Reason::StorageAccessDenied.because(failure.message)
        }
        None if cause::<NoResponse>(error).is_none() => Reason::StorageCredentialsMissing
            .because(format!("cannot {ACTION}: the token or the response is invalid")),
        _ => failure,
    }
}

impl Bucket {
    pub(super) fn open(name: &str, prefix: &str) -> Result<Bucket, Failure> {
        let client = settings::builder()?.with_bucket_name(name).build();
        let client = client.map_err(|error| Reason::StorageMisconfigured.because(error.to_string()))?;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_time().build();
        let runtime =
            runtime.map_err(|error| Reason::StorageError.because(format!("cannot start: {error}")))?;
        runtime
            .block_on(client.credentials().get_credential())
            .map_err(|error| credentials_failure(&error))?;
        Ok(Bucket { client, runtime, name: name.to_owned(), prefix: prefix.to_owned() })
    }

    fn path(&self, key: &str) -> Result<Path, Failure> {
        Path::parse(format!("{}/{key}", self.prefix))
            .map_err(|error| Reason::InvalidArgument.because(format!("the location is invalid: {error}")))
    }

    fn failure(&self, action: &str, path: &Path, error: &Error) -> Failure {
        failure(&format!("{action} {}", url(&self.name, path.as_ref())), error)
    }
}

impl Storage for Bucket {
    fn location(&self) -> String {
        url(&self.name, &self.prefix)
    }

    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Failure> {
        let path = self.path(key)?;
        match self.runtime.block_on(async { self.client.get(&path).await?.bytes().await }) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) if is_missing(&error) => Ok(None),
            Err(error) => Err(self.failure("read", &path, &error)),
        }
    }

    fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        let path = self.path(key)?;
        let result = self.runtime.block_on(self.client.put(&path, bytes.into()));
        result.map(drop).map_err(|error| self.failure("write", &path, &error))
    }

    fn create(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        let (path, payload) = (self.path(key)?, PutPayload::from(bytes.clone()));
        match self.runtime.block_on(self.client.put_opts(&path, payload, PutMode::Create.into())) {
            // Not every S3-compatible server has conditional writes.
            Err(error) if has_status(&error, StatusCode::NOT_IMPLEMENTED) => match self.get(key)? {
                Some(_) => Ok(()),
                None => self.put(key, bytes),
            },
            Err(error) if !has_status(&error, StatusCode::PRECONDITION_FAILED) => {
                Err(self.failure("write", &path, &error))
            }
            _ => Ok(()),
        }
    }

    fn list(&self, directory: &str) -> Result<Listing, Failure> {
        let path = self.path(directory)?;
        let found = self.runtime.block_on(self.client.list_with_delimiter(Some(&path)));
        let found = found.map_err(|error| self.failure("list", &path, &error))?;
        let name = |path: &Path| path.filename().map(str::to_owned);
        Ok(Listing {
            directories: found.common_prefixes.iter().filter_map(name).collect(),
            objects: found.objects.iter().filter_map(|it| Some((name(&it.location)?, it.size))).collect(),
        })
    }

    fn delete(&self, directory: &str, names: &[String]) -> Result<(), Failure> {
        let paths = names.iter().map(|name| self.path(&format!("{directory}/{name}")));
        let paths = stream::iter(paths.collect::<Result<Vec<_>, _>>()?).map(Ok).boxed();
        let deleted = self.runtime.block_on(self.client.delete_stream(paths).try_collect::<Vec<_>>());
        deleted.map(drop).map_err(|error| {
            let action = format!("delete objects in {}/{directory}", self.location());
            if cause::<Refusal>(&error).is_some() || cause::<NoResponse>(&error).is_some() {
                return failure(&action, &error);
            }
            // The response to a deletion of many objects is a success that lists the failures.
            Reason::StorageError.because(format!("cannot {action}: check the permission s3:DeleteObject"))
        })
    }
}
