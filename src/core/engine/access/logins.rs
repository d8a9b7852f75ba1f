//! Verifies user names and passwords: first against the users in the configuration file, then against the
//! users that administrators have created.
//!
//! Comparing a password with its stored verifiers takes milliseconds, so it holds no lock and does not block
//! other tasks. A correct password is cached as a digest, so a client that sends it with each request pays
//! that cost only once. A failed login takes the same time whether or not the user exists.

use crate::metadata::Metadata;
use crate::model::{
    ADMINISTRATOR, AdministeredChange, AdministeredState, Basis, Login, PreviousPassword, User,
};
use crate::runtime::{LogLimit, Runtime, run_blocking};
use fairlead_auth::backend::{Account, BackendStatus, Grant, LoginOrigin, LoginStep, Permissions};
use fairlead_auth::scram::{KeyCache, Keys, Salt, Verifiers, mac};
use fairlead_auth::token::TokenVerifier;
use fairlead_auth::{GUEST, LoginFault, PasswordHash, Secret};
use fairlead_kernel::Time;
use fairlead_kernel::session::{Mechanism, ScramHash, Transport};
use hmac::Mac;
use parking_lot::Mutex;
use sha2::Sha256;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

/// Digests of passwords that were right, by user.
#[derive(Debug, Default)]
pub(crate) struct VerifiedPasswords(Mutex<HashMap<Arc<str>, VerifiedPassword>>);

/// A user at the time of a login, and the digest of the right password.
type VerifiedPassword = (Arc<User>, Digest);

/// The digest of a password, under a key that only this process has.
type Digest = [u8; 32];

impl VerifiedPasswords {
    fn has(&self, name: &str, user: &Arc<User>, digest: &Digest) -> bool {
        // After a change of the user, the password has to be checked again.
        self.0.lock().get(name).is_some_and(|(of, known)| Arc::ptr_eq(of, user) && known == digest)
    }

    fn add(&self, name: &Arc<str>, user: &Arc<User>, digest: Digest, users: usize) {
        let mut known = self.0.lock();
        if known.len() > users {
            known.clear();
        }
        known.insert(Arc::clone(name), (Arc::clone(user), digest));
    }
}

/// Checks passwords, certificates and tokens, and knows which users exist.
pub(crate) struct Logins {
    runtime: Arc<Runtime>,
    metadata: Arc<Metadata>,
    /// Keys derived from passwords, for SCRAM.
    login_keys: KeyCache,
    verified_passwords: VerifiedPasswords,
    verified_previous_passwords: VerifiedPasswords,
    tokens: OnceLock<Arc<dyn TokenVerifier>>,
    /// Where passwords are looked up, unless that is only among the broker's users.
    steps: OnceLock<Vec<LoginStep>>,
    /// A metadata version, and whether a user lacked SCRAM credentials in it. Rank: leaf.
    lacks_scram: Mutex<Option<(u64, bool)>>,
    /// Limits the log lines about refused logins.
    refusals: LogLimit,
}

impl Logins {
    /// See [`AdministeredState::user`].
    pub(crate) fn administered_user(&self, name: &str) -> Option<Arc<User>> {
        self.metadata.load().user(&self.runtime.settings(), name).cloned()
    }

    /// Check a login that has no password. `None` if it has one.
    pub(crate) fn check_without_password(
        &self,
        mechanism: Mechanism,
        (name, secret): (&str, &[u8]),
        transport: &Transport,
        now: Time,
    ) -> Option<Result<Login, LoginFault>> {
        if mechanism == Mechanism::External {
            let user = transport.certificate_user.as_deref().ok_or(LoginFault::NoCertificate);
            return Some(
                self.check_internal_step().and(user).and_then(|user| self.known_user(user, transport)),
            );
        }
        let authentication = &self.runtime.settings().authentication;
        match authentication.let_in(mechanism, name).transpose() {
            Some(Ok(name)) if authentication.anonymous_needs_guest && !authentication.disabled => {
                Some(self.known_user(&name, transport))
            }
            Some(let_in) => Some(let_in.map(|name| self.login_of(&name))),
            None => self.check_token(secret, transport, now),
        }
    }

    /// Check a token. `None` if the secret is no token.
    pub(crate) fn check_token(
        &self,
        secret: &[u8],
        transport: &Transport,
        now: Time,
    ) -> Option<Result<Login, LoginFault>> {
        let verified = self.tokens.get()?.verify(secret, now)?;
        Some(verified.map_err(LoginFault::Token).and_then(|token| {
            self.runtime.settings().authentication.check_transport(transport)?;
            if token.scopes.is_none() {
                self.known_user(&token.user, transport)?;
            }
            let named = self.login_of(&token.user);
            Ok(Login { token: Some(Arc::new(token)), ..named })
        }))
    }

    /// Whether the configuration file or an administrator has made this user.
    pub(crate) fn has_user(&self, name: &str) -> bool {
        self.metadata.directory(|users| users.has_user(name))
    }

    /// A login of whoever has this name now. It must precede the check of a password, or it could be that of a later user.
    pub(crate) fn login_of(&self, name: &str) -> Login {
        Login::new(name, self.metadata.directory(|users| Some(users.member(name)?.id)))
    }

    /// Whether tokens or backends admit users.
    pub(crate) fn has_outside_users(&self) -> bool {
        self.has_backends() || self.tokens().is_some_and(|tokens| tokens.has_issuers())
    }

    /// The user whose name a certificate, a token or a session has proved.
    pub(crate) fn known_user(&self, name: &str, transport: &Transport) -> Result<Login, LoginFault> {
        self.runtime.settings().authentication.check_origin(name, transport.loopback)?;
        if self.has_user(name) { Ok(self.login_of(name)) } else { Err(LoginFault::UnknownUser) }
    }

    fn steps(&self) -> &[LoginStep] {
        self.steps.get().map_or(&[LoginStep::Internal], Vec::as_slice)
    }

    pub(crate) fn has_backends(&self) -> bool {
        self.steps().iter().any(|step| matches!(step, LoginStep::Backend(_)))
    }

    pub(crate) fn backend_statuses(&self) -> Vec<BackendStatus> {
        let status =
            |step: &LoginStep| if let LoginStep::Backend(it) = step { Some(it.status()) } else { None };
        self.steps().iter().filter_map(status).collect()
    }

    /// Sets the order of the backends. Only the first call has an effect.
    pub(crate) fn set_steps(&self, steps: Vec<LoginStep>) {
        self.steps.get_or_init(|| steps);
    }

    /// SCRAM and certificates work only for the broker's own users, and must not let them past the backends.
    fn check_internal_step(&self) -> Result<(), LoginFault> {
        if self.steps().iter().any(|step| matches!(step, LoginStep::Internal)) {
            Ok(())
        } else {
            Err(LoginFault::UnknownUser)
        }
    }

    /// Check that a user has this password and may come from there. This applies even where clients may log
    /// in without a password.
    pub(crate) fn check_password(
        &self,
        name: &str,
        password: &[u8],
        origin: &LoginOrigin<'_>,
        transport: &Transport,
    ) -> Result<Login, LoginFault> {
        let settings = self.runtime.settings();
        settings.authentication.check_transport(transport)?;
        settings.authentication.check_origin(name, transport.loopback)?;
        let mut reason = LoginFault::UnknownUser;
        for step in self.steps() {
            let checked = match step {
                LoginStep::Internal => self.check_internal_password(name, password, transport),
                LoginStep::Backend(backend) => {
                    backend.log_in(name, password, origin).and_then(|it| self.admit(name, it))
                }
            };
            match checked {
                Ok(login) => return Ok(login),
                // An outage of one step must not hide a wrong guess at another.
                Err(LoginFault::BackendUnavailable(..)) if reason != LoginFault::UnknownUser => {}
                Err(LoginFault::UnknownUser) => {}
                Err(fault) => reason = fault,
            }
        }
        Err(reason)
    }

    fn admit(&self, name: &str, account: Arc<dyn Account>) -> Result<Login, LoginFault> {
        let grant =
            account.grant().filter(|grant| grant.permissions != Permissions::Internal || self.has_user(name));
        let mut login = grant.map(|_| self.login_of(name)).ok_or(LoginFault::UnknownUser)?;
        if account.ignores_spelling() {
            login.holder = self.metadata.directory(|users| users.holder_of_any_spelling(name));
        }
        Ok(Login { account: Some(account), ..login })
    }

    /// The user of an HTTP session that was started at a backend.
    pub(crate) fn resume(&self, name: &str, grant: &Grant, from: IpAddr) -> Result<Login, LoginFault> {
        let resume = |step: &LoginStep| {
            if let LoginStep::Backend(it) = step { it.resume(name, grant, from) } else { None }
        };
        self.admit(name, self.steps().iter().find_map(resume).ok_or(LoginFault::UnknownUser)?)
    }

    fn check_internal_password(
        &self,
        name: &str,
        password: &[u8],
        transport: &Transport,
    ) -> Result<Login, LoginFault> {
        let settings = self.runtime.settings();
        let authentication = &settings.authentication;
        let (login, mut has_taken_time) = (self.login_of(name), false);
        let checked = match authentication.check_secret_over(name, password, transport) {
            Err(LoginFault::UnknownUser) => match self.administered_user(name) {
                Some(user) => {
                    let previous = user.previous_password(self.runtime.clock().now());
                    has_taken_time = slow_candidates(&user, previous).iter().any(Option::is_some);
                    self.check_administered(name, &user, previous, password)
                }
                None => Err(LoginFault::UnknownUser),
            },
            checked => checked,
        };
        match (&checked, authentication.users.get(name)) {
            (Ok(()), Some(user)) => self.learn(name, &user.secret, password, authentication.users.len()),
            (Err(LoginFault::UnknownUser | LoginFault::WrongSecret), _) if !has_taken_time => {
                run_blocking(|| std::hint::black_box(self.keys_of_unknown_user(name, password)));
            }
            _ => {}
        }
        checked.map(|()| login)
    }

    fn keys_of_unknown_user(&self, name: &str, password: &[u8]) -> Keys {
        Keys::derive(ScramHash::Sha256, password, &self.login_keys.salt_of(name))
    }

    /// Remember the SCRAM keys of a user of whom the configuration file has only a hash, now that the
    /// password is known. SCRAM then works until this process ends.
    fn learn(&self, name: &str, secret: &Secret, password: &[u8], users: usize) {
        let Secret::Hash(_) = secret else { return };
        for hash in [ScramHash::Sha1, ScramHash::Sha256, ScramHash::Sha512] {
            if self.login_keys.keys_of(hash, name, secret, users).is_none() {
                run_blocking(|| self.login_keys.learn(hash, name, (secret, password), users));
            }
        }
    }

    fn check_administered(
        &self,
        name: &str,
        user: &Arc<User>,
        previous: Option<&PreviousPassword>,
        password: &[u8],
    ) -> Result<(), LoginFault> {
        let digest: Digest =
            mac::<Sha256>(&self.login_keys.seed().to_be_bytes(), password).finalize().into_bytes().into();
        if self.verified_passwords.has(name, user, &digest)
            || previous.is_some() && self.verified_previous_passwords.has(name, user, &digest)
        {
            return Ok(());
        }
        let found = find_password(user, previous, password).ok_or(LoginFault::WrongSecret)?;
        let name: Arc<str> = name.into();
        if found == Password::Previous {
            self.verified_previous_passwords.add(&name, user, digest, self.metadata.load().users.size());
            return Ok(());
        }
        let is_complete = user.verifiers.as_ref().is_some_and(|verifiers| verifiers.has(ScramHash::Sha512));
        let user = if !is_complete { self.verify(&name, user, password) } else { Arc::clone(user) };
        self.verified_passwords.add(&name, &user, digest, self.metadata.load().users.size());
        Ok(())
    }

    /// Record SCRAM data for a user of whom only a hash was known, now that the password is known. SCRAM
    /// works from here on.
    fn verify(&self, name: &Arc<str>, user: &Arc<User>, password: &[u8]) -> Arc<User> {
        let verified =
            Arc::new(User { verifiers: Some(self.derive_verifiers(name, password)), ..(**user).clone() });
        // A concurrent change or deletion of the user takes precedence.
        let is_unchanged =
            |state: &AdministeredState| state.users.get(name).is_some_and(|now| Arc::ptr_eq(now, user));
        self.metadata
            .record_if(is_unchanged, &[AdministeredChange::User(Arc::clone(name), Arc::clone(&verified))]);
        verified
    }

    /// The SCRAM keys against which a user's proof is checked.
    pub(crate) fn keys_for(
        &self,
        hash: ScramHash,
        name: &str,
        loopback: bool,
    ) -> Result<Arc<Keys>, LoginFault> {
        let settings = self.runtime.settings();
        let authentication = &settings.authentication;
        authentication.check_origin(name, loopback)?;
        self.check_internal_step()?;
        if let Some(user) = authentication.users.get(name) {
            let users = authentication.users.len();
            return self.login_keys.keys_of(hash, name, &user.secret, users).ok_or(LoginFault::HashOnly);
        }
        let user = self.administered_user(name).ok_or(LoginFault::UnknownUser)?;
        match (&user.verifiers, &user.hash) {
            (Some(verifiers), _) if verifiers.has(hash) => Ok(Arc::new(verifiers.keys(hash).clone())),
            (Some(_), _) | (None, Some(_)) => Err(LoginFault::HashOnly),
            (None, None) => Err(LoginFault::WrongSecret),
        }
    }

    /// The SCRAM keys of a user's previous password, while that is valid.
    pub(crate) fn previous_keys_for(&self, hash: ScramHash, name: &str) -> Option<Keys> {
        let of_file = self.runtime.settings().authentication.users.contains_key(name);
        let user = self.administered_user(name).filter(|_| !of_file)?;
        let verifiers = user.previous_password(self.runtime.clock().now())?.verifiers.as_ref()?;
        verifiers.has(hash).then(|| verifiers.keys(hash).clone())
    }

    /// Whether SCRAM would refuse some valid credentials: tokens, those of a backend, or a password that is only a hash.
    pub(crate) fn needs_plain(&self) -> bool {
        if self.has_outside_users() {
            return true;
        }
        let (version, mut cached) = (self.metadata.version(), self.lacks_scram.lock());
        cached.take_if(|(checked, _)| *checked != version);
        cached.get_or_insert_with(|| (version, self.has_user_without_scram())).1
    }

    fn has_user_without_scram(&self) -> bool {
        let is_incomplete = |has_hash: bool, verifiers: Option<&Verifiers>| {
            verifiers.map_or(has_hash, |verifiers| !verifiers.has(ScramHash::Sha512))
        };
        let now = self.runtime.clock().now();
        self.runtime
            .settings()
            .authentication
            .users
            .values()
            .any(|user| matches!(user.secret, Secret::Hash(_)))
            || self.metadata.load().users.values().any(|user| {
                is_incomplete(user.hash.is_some(), user.verifiers.as_deref())
                    || user
                        .previous_password(now)
                        .is_some_and(|old| is_incomplete(old.hash.is_some(), old.verifiers.as_deref()))
            })
    }

    /// The salt of a name. An unknown name has one as well.
    pub(crate) fn salt_for(&self, name: &str) -> Salt {
        let of_file = self.runtime.settings().authentication.users.contains_key(name);
        let user = if of_file { None } else { self.administered_user(name) };
        let verifiers = user.and_then(|user| user.verifiers.clone());
        verifiers.map_or_else(|| self.login_keys.salt_of(name), |verifiers| verifiers.salt.clone())
    }

    pub(crate) fn new(runtime: &Arc<Runtime>, metadata: &Arc<Metadata>) -> Logins {
        let seed = metadata.load().basis.map_or_else(|| runtime.clock().seed(), |basis| basis.seed);
        Logins {
            runtime: Arc::clone(runtime),
            metadata: Arc::clone(metadata),
            login_keys: KeyCache::new(seed),
            verified_passwords: VerifiedPasswords::default(),
            verified_previous_passwords: VerifiedPasswords::default(),
            tokens: OnceLock::new(),
            steps: OnceLock::new(),
            lacks_scram: Mutex::default(),
            refusals: LogLimit::default(),
        }
    }

    /// The token verifier, if tokens are configured.
    pub(crate) fn tokens(&self) -> Option<&Arc<dyn TokenVerifier>> {
        self.tokens.get()
    }

    /// Sets the token verifier. Only the first call has an effect.
    pub(crate) fn set_token_verifier(&self, verifier: Arc<dyn TokenVerifier>) {
        self.tokens.get_or_init(|| verifier);
    }

    /// The current tags of a login. A user that was deleted has none.
    pub(crate) fn tags_of(&self, login: &Login) -> Vec<String> {
        if login.has_internal_permissions() {
            self.metadata.directory(|users| users.member_of(login).map(|member| member.tags.to_vec()))
        } else if let Some(account) = &login.account {
            account.grant().map(|grant| grant.tags.clone())
        } else {
            login.token.as_ref().and_then(|token| token.tags())
        }
        .unwrap_or_default()
    }

    pub(crate) fn refusals(&self) -> &LogLimit {
        &self.refusals
    }

    /// Derives the SCRAM data of a password. This takes milliseconds. An imported salt stays, because a login offers
    /// one salt for both the current and the previous password.
    pub(crate) fn derive_verifiers(&self, name: &str, password: &[u8]) -> Arc<Verifiers> {
        Arc::new(run_blocking(|| Verifiers::derive(password, self.salt_for(name))))
    }

    /// The forms in which a new password, or an imported form of one, is stored. This can take milliseconds.
    pub(crate) fn stored_forms(
        &self,
        name: &str,
        secret: &Secret,
    ) -> (Option<PasswordHash>, Option<Arc<Verifiers>>) {
        match secret {
            Secret::Hash(PasswordHash::OF_NOTHING) => (None, None),
            Secret::Hash(hash) => (Some(*hash), None),
            Secret::Verifiers(verifiers) => (None, Some(Arc::clone(verifiers))),
            Secret::Password(password) if self.runtime.settings().authentication.stores_rabbitmq_hashes => {
                let mut salt = [0; 4];
                salt.copy_from_slice(&self.login_keys.salt_of(name).salt[..4]);
                (Some(PasswordHash::new(salt, password)), None)
            }
            Secret::Password(password) => (None, Some(self.derive_verifiers(name, password))),
        }
    }

    /// Creates the built-in guest, if the configuration file defines no users and there has never been one.
    pub(crate) fn make_guest(&self) {
        let is_due = |state: &AdministeredState| {
            let was_made = state.basis.is_some_and(|basis| basis.guest_made);
            self.runtime.settings().authentication.built_in_guest && !was_made && state.users.is_empty()
        };
        if is_due(&self.metadata.load()) {
            let (tags, verifiers) =
                ([ADMINISTRATOR.to_owned()].into(), Some(self.derive_verifiers(GUEST, GUEST.as_bytes())));
            let guest = User { tags, verifiers, built_in: true, ..User::default() };
            self.metadata.record_if(is_due, &[AdministeredChange::User(GUEST.into(), Arc::new(guest))]);
        }
    }

    /// Records the seed of the salts, if the data directory has none yet.
    pub(crate) fn record_basis(&self) {
        let basis = Basis { seed: self.login_keys.seed(), guest_made: false };
        self.metadata.record_if(|state| state.basis.is_none(), &[AdministeredChange::Basis(basis)]);
    }
}

/// One of a user's passwords.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Password {
    Current,
    Previous,
}

/// The current and the previous password, if they have no hash, so that checking them takes milliseconds.
fn slow_candidates<'a>(user: &'a User, previous: Option<&'a PreviousPassword>) -> [Option<&'a Verifiers>; 2] {
    [
        user.verifiers.as_deref().filter(|_| user.hash.is_none()),
        previous
            .filter(|previous| previous.hash.is_none())
            .and_then(|previous| previous.verifiers.as_deref()),
    ]
}

pub(super) fn find_password(
    user: &User,
    previous: Option<&PreviousPassword>,
    password: &[u8],
) -> Option<Password> {
    let hashes = [user.hash, previous.and_then(|previous| previous.hash)];
    let index =
        hashes.iter().position(|hash| hash.is_some_and(|hash| hash.is_of(password))).or_else(|| {
            let candidates =
                Some(slow_candidates(user, previous)).filter(|all| all.iter().any(Option::is_some))?;
            run_blocking(|| Verifiers::find_password(&candidates, password))
        })?;
    Some([Password::Current, Password::Previous][index])
}

/// Whether this is the user's current password. The check takes milliseconds for most users.
pub(crate) fn is_password(user: &User, password: &[u8]) -> bool {
    find_password(user, None, password).is_some()
}
