//! The settings of a token issuer.

use std::path::PathBuf;

/// Somebody whose tokens are accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuer {
    /// What its tokens have in `iss`.
    pub issuer: String,
    /// What its tokens stand for.
    pub kind: Kind,
    /// What tokens must have in `aud`.
    pub audience: String,
    /// Where its public keys are.
    pub keys: KeySource,
    /// What tokens may be signed with.
    pub algorithms: Vec<Algorithm>,
    /// The claims that name the user. The first one that a token has counts.
    pub user_claims: Vec<String>,
    /// The claims with scopes, each a string with spaces or a list. A name with dots is a path, unless a claim has that name.
    pub scope_claims: Vec<String>,
    /// Values of these claims that stand for several scopes.
    pub scope_aliases: Vec<(String, Vec<String>)>,
    /// Scopes without this beginning are ignored.
    pub scope_prefix: String,
    /// The client with which the console signs on.
    pub console: Option<crate::ConsoleClient>,
}

impl Issuer {
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.console.is_some() {
            crate::fetch::check_url("an issuer with a console_client_id", &self.issuer)?;
        }
        let fields = [
            ("issuer", self.issuer.is_empty()),
            ("audience", self.audience.is_empty()),
            ("algorithms", self.algorithms.is_empty()),
            ("user_claim", self.user_claims.is_empty()),
        ];
        match fields.into_iter().find(|(_, is_empty)| *is_empty) {
            Some((name, _)) => Err(format!("{name} is empty: expected a value")),
            None => Ok(()),
        }
    }
}

/// What a token stands for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A user whose permissions are the token's scopes.
    #[default]
    OAuth2,
    /// A user of the broker, whose name is all that the token proves.
    Name,
    /// A service account. Its token has no scopes.
    Kubernetes,
}

/// Where a set of keys (JWKS, RFC 7517 section 5) is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// In this JSON text.
    Text(String),
    /// In a file, which may change.
    File(PathBuf),
    /// At an address.
    Url {
        /// https, or http on this machine.
        url: String,
        /// A file in PEM with the authorities to trust in place of the system's.
        authorities: Option<PathBuf>,
    },
}

/// A kind of signature (RFC 7518 section 3.1, RFC 8037). None has a shared secret, so a public key can never
/// be taken for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// RSASSA-PKCS1-v1_5 with SHA-256.
    Rs256,
    /// RSASSA-PKCS1-v1_5 with SHA-384.
    Rs384,
    /// RSASSA-PKCS1-v1_5 with SHA-512.
    Rs512,
    /// RSASSA-PSS with SHA-256.
    Ps256,
    /// RSASSA-PSS with SHA-384.
    Ps384,
    /// RSASSA-PSS with SHA-512.
    Ps512,
    /// ECDSA on P-256 with SHA-256.
    Es256,
    /// ECDSA on P-384 with SHA-384.
    Es384,
    /// Ed25519.
    EdDsa,
}

/// All algorithms, by their names in `alg`.
pub const ALGORITHMS: [(&str, Algorithm); 9] = [
    ("RS256", Algorithm::Rs256),
    ("RS384", Algorithm::Rs384),
    ("RS512", Algorithm::Rs512),
    ("PS256", Algorithm::Ps256),
    ("PS384", Algorithm::Ps384),
    ("PS512", Algorithm::Ps512),
    ("ES256", Algorithm::Es256),
    ("ES384", Algorithm::Es384),
    ("EdDSA", Algorithm::EdDsa),
];

/// The algorithms of an issuer that names none.
pub const DEFAULT_ALGORITHMS: [Algorithm; 2] = [Algorithm::Rs256, Algorithm::Es256];

impl Algorithm {
    pub(crate) fn named(name: &str) -> Option<Self> {
        ALGORITHMS.into_iter().find_map(|(known, algorithm)| (known == name).then_some(algorithm))
    }
}
