//! Checks OAuth 2 and Kubernetes tokens against the keys of their issuers.
