//! Access control: the identities of a connection, and the schemes `world`, `auth`, `digest`,
//! `ip`, `sasl` and `x509`.

mod digest;
mod ip;
pub(crate) mod sasl;

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

use crate::wire::{Acl, ErrorCode, Id, Permissions};
use ip::Network;

/// The most logins of a connection. They travel in the log with its writes.
const MAX_LOGINS: usize = 32;

/// The longest user name or subject of a login.
const MAX_USER_BYTES: usize = 1024;

/// The largest list, which is about 1,000 addresses. An access to a node may check each entry.
const MAX_LIST_BYTES: usize = 32 << 10;

/// The most bytes that the scheme `auth` adds to a list, which is about 32 ordinary logins. Without
/// a limit, one multi could allocate gigabytes on each replica, and again at each replay.
const MAX_EXPANSION_BYTES: usize = 2 << 10;

/// The identities of a connection, which ACLs are checked against.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    address: IpAddr,
    /// The other identities, in the order of their logins. Those of `digest` are `user:hash`.
    logins: Vec<(Scheme, String)>,
    is_super: bool,
    skips_acls: bool,
}

/// A scheme whose identities a client gets by a login.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scheme {
    Digest,
    Sasl,
    X509,
}

impl Caller {
    /// Returns a caller whose only identity is its address. An IPv4 address that is mapped into
    /// IPv6 counts as IPv4.
    #[must_use]
    pub const fn new(address: IpAddr) -> Self {
        Self {
            address: address.to_canonical(),
            logins: Vec::new(),
            is_super: false,
            skips_acls: false,
        }
    }

    /// Gives the caller every permission on every node, as `skipACL=yes` does. The lists that it
    /// sets must still be valid.
    #[must_use]
    pub const fn skip_acls(mut self) -> Self {
        self.skips_acls = true;
        self
    }

    /// Adds the identity of an auth request. For `digest`, the credentials are `user:password`. A
    /// caller whose `user:base64(sha1(credentials))` equals `super_digest` passes every ACL.
    ///
    /// A wrong password is not an error: it gives an identity that no ACL names.
    ///
    /// # Errors
    ///
    /// [`ErrorCode::AuthFailed`] if the scheme is not `digest`, `ip`, or `x509` after a
    /// certificate; if the user name has more than 1,024 bytes; or if the caller has 32 other
    /// logins.
    pub fn authenticate(
        &mut self,
        scheme: &str,
        credentials: &[u8],
        super_digest: Option<&str>,
    ) -> Result<(), ErrorCode> {
        let login = match scheme {
            "digest" => digest::login(credentials),
            // A caller has these identities from the start, or never.
            "ip" | "x509" if self.has_scheme(scheme) => return Ok(()),
            _ => return Err(ErrorCode::AuthFailed),
        };
        let is_super =
            super_digest.is_some_and(|it| is_same_secret(it.as_bytes(), login.as_bytes()));
        self.add_login(Scheme::Digest, &login)?;
        self.is_super |= is_super;
        Ok(())
    }

    pub(crate) fn add_login(&mut self, scheme: Scheme, id: &str) -> Result<(), ErrorCode> {
        if self.has_login(scheme, id) {
            return Ok(());
        }
        if self.logins.len() >= MAX_LOGINS || scheme.user(id).len() > MAX_USER_BYTES {
            return Err(ErrorCode::AuthFailed);
        }
        self.logins.push((scheme, id.into()));
        Ok(())
    }

    pub(crate) const fn become_super(&mut self) {
        self.is_super = true;
    }

    /// Returns whether the caller has logged in as a super user, who passes every ACL.
    #[must_use]
    pub const fn is_super(&self) -> bool {
        self.is_super
    }

    /// Returns whether the caller has an identity of the scheme with this name.
    pub(crate) fn has_scheme(&self, name: &str) -> bool {
        name == "ip" || self.logins.iter().any(|(scheme, _)| scheme.name() == name)
    }

    /// Returns the identities as whoAmI lists them: without the hashes of passwords.
    #[must_use]
    pub fn identities(&self) -> Vec<Id> {
        let mut identities = alloc::vec![Id::new("ip", ip::spell(self.address))];
        identities.extend(self.is_super.then(|| Id::new("super", "")));
        let logins = self.logins.iter();
        identities.extend(logins.map(|(scheme, id)| Id::new(scheme.name(), scheme.user(id))));
        identities
    }

    /// Returns whether `acl` gives the caller at least one of `permissions`.
    #[must_use]
    pub fn may(&self, permissions: Permissions, acl: &[Acl]) -> bool {
        let grants = |entry: &Acl| entry.permissions.intersects(permissions) && self.is(&entry.id);
        self.is_super || self.skips_acls || acl.iter().any(grants)
    }

    /// Returns the list that a node stores when the caller sets `acl`: without repeated entries,
    /// and with the caller's logins in place of each entry of the scheme `auth`.
    pub(crate) fn resolve<'a>(&self, acl: &'a [Acl]) -> Result<Cow<'a, [Acl]>, ErrorCode> {
        if acl.is_empty() || size_bytes(acl) > MAX_LIST_BYTES {
            return Err(ErrorCode::InvalidAcl);
        }
        if let [only] = acl
            && is_storable(&only.id)
        {
            return Ok(Cow::Borrowed(acl));
        }
        let mut seen = BTreeSet::new();
        let mut resolved = Vec::new();
        let mut expansion_bytes = 0;
        for entry in acl.iter().filter(|entry| seen.insert(*entry)) {
            if is_storable(&entry.id) {
                resolved.push(entry.clone());
                continue;
            }
            if entry.id.scheme != "auth" || self.logins.is_empty() {
                return Err(ErrorCode::InvalidAcl);
            }
            let start = resolved.len();
            resolved.extend(self.logins.iter().map(|(scheme, id)| Acl {
                permissions: entry.permissions,
                id: Id::new(scheme.name(), id),
            }));
            expansion_bytes += size_bytes(&resolved[start..]);
            if expansion_bytes > MAX_EXPANSION_BYTES {
                return Err(ErrorCode::InvalidAcl);
            }
        }
        Ok(Cow::Owned(resolved))
    }

    /// Returns `acl` as getACL shows it. Only an administrator of the node sees the hashes of
    /// passwords, because a hash allows guessing the password offline.
    pub(crate) fn view(&self, acl: &[Acl]) -> Vec<Acl> {
        let mut shown = acl.to_vec();
        if !self.may(Permissions::ADMIN, acl) {
            for entry in shown.iter_mut().filter(|entry| entry.id.scheme == "digest") {
                entry.id.id = alloc::format!("{}:x", digest::user(&entry.id.id));
            }
        }
        shown
    }

    fn is(&self, Id { scheme, id }: &Id) -> bool {
        match scheme.as_str() {
            "world" => id == "anyone",
            "digest" => self.has_login(Scheme::Digest, id),
            // ZooKeeper gives this meaning to the user `super`, whatever the settings are.
            "sasl" => self.has_login(Scheme::Sasl, id) || self.has_login(Scheme::Sasl, "super"),
            "x509" => self.has_login(Scheme::X509, id),
            "ip" => Network::parse(id).is_some_and(|network| network.contains(self.address)),
            _ => false,
        }
    }

    fn has_login(&self, scheme: Scheme, id: &str) -> bool {
        let mut logins = self.logins.iter();
        logins.any(|(own_scheme, own_id)| *own_scheme == scheme && own_id == id)
    }
}

impl Scheme {
    pub(crate) const ALL: [Self; 3] = [Self::Digest, Self::Sasl, Self::X509];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Digest => "digest",
            Self::Sasl => "sasl",
            Self::X509 => "x509",
        }
    }

    /// Returns the part of an identity that is not secret.
    fn user(self, id: &str) -> &str {
        match self {
            Self::Digest => digest::user(id),
            Self::Sasl | Self::X509 => id,
        }
    }
}

/// Compares in a time that does not tell a common prefix.
pub(crate) fn is_same_secret(own: &[u8], other: &[u8]) -> bool {
    let pairs = own.iter().zip(other);
    let difference = pairs.fold(0, |sum, (a, b)| core::hint::black_box(sum | (a ^ b)));
    difference == 0 && own.len() == other.len()
}

/// Returns whether a node's list may contain this identity as it is.
fn is_storable(Id { scheme, id }: &Id) -> bool {
    match scheme.as_str() {
        "world" => id == "anyone",
        "digest" => digest::is_valid(id),
        "ip" => Network::parse(id).is_some(),
        "sasl" => sasl::is_valid(id),
        // ZooKeeper parses the whole name. An identity that passes only here matches no caller.
        "x509" => id.is_empty() || id.contains('='),
        _ => false,
    }
}

/// Returns the length of entries on the wire, where each has three numbers and two strings.
fn size_bytes(acl: &[Acl]) -> usize {
    let size = |Acl { id, .. }: &Acl| 3 * size_of::<i32>() + id.scheme.len() + id.id.len();
    acl.iter().map(size).sum()
}

synod_core::codec! {
    struct Caller { address as ip, logins, is_super, skips_acls };

    enum Scheme: "the scheme of a login" { 1 => Digest, 2 => Sasl, 3 => X509 };
}
