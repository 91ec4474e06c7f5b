//! The settings of a server.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use crate::acl::{Caller, Scheme, is_same_secret, sasl};
use crate::entry;
use crate::wire::ErrorCode;

/// The settings of one [`Server`](crate::Server).
///
/// The servers of a cluster may have different settings. If a setting affects the replicated state,
/// the server that accepts a request puts its own value into the log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    pub(crate) min_session_timeout: Duration,
    pub(crate) max_session_timeout: Duration,
    pub(crate) handshake_timeout: Duration,
    pub(crate) commit_timeout: Duration,
    pub(crate) sync_limit: Duration,
    pub(crate) sweep_interval: Duration,
    pub(crate) max_connections: usize,
    pub(crate) max_connections_per_address: usize,
    pub(crate) max_frame_bytes: usize,
    pub(crate) max_watches: usize,
    pub(crate) max_pending_bytes: usize,
    pub(crate) connection_buffer_bytes: usize,
    pub(crate) client_memory_bytes: usize,
    /// Whether the application has chosen that limit.
    pub(crate) is_client_memory_chosen: bool,
    pub(crate) batches_in_flight: usize,
    pub(crate) allows_ttl_nodes: bool,
    pub(crate) skips_acls: bool,
    pub(crate) super_digest: Option<String>,
    pub(crate) sasl_users: Option<sasl::Users>,
    super_users: Vec<(Scheme, String)>,
    pub(crate) required_schemes: Option<Vec<String>>,
    pub(crate) allows_reconfig: bool,
    pub(crate) enforces_quotas: bool,
    pub(crate) has_read_only_mode: bool,
    #[cfg(feature = "planted")]
    pub(crate) planted: Option<crate::planted::Bug>,
}

impl Config {
    /// Starts from the defaults. Where ZooKeeper has the setting, they are its defaults with a
    /// `tickTime` of 2 s.
    pub fn builder() -> ConfigBuilder {
        ConfigBuilder(Self::default())
    }

    /// Returns the shortest time-out that a session gets.
    #[must_use]
    pub const fn min_session_timeout(&self) -> Duration {
        self.min_session_timeout
    }

    /// Returns the longest time-out that a session gets.
    #[must_use]
    pub const fn max_session_timeout(&self) -> Duration {
        self.max_session_timeout
    }

    /// Returns the length of the longest entry that the server proposes. The log must accept it.
    #[must_use]
    pub fn max_entry_bytes(&self) -> usize {
        entry::max_bytes(self.max_frame_bytes)
    }

    /// Returns the identity of a connection from `address` that has not logged in.
    #[must_use]
    pub fn caller(&self, address: IpAddr) -> Caller {
        let caller = Caller::new(address);
        if self.skips_acls {
            caller.skip_acls()
        } else {
            caller
        }
    }

    /// Checks a password, and returns the identity that it proves: the user of
    /// [`super_digest`](ConfigBuilder::super_digest), or one of
    /// [`sasl_users`](ConfigBuilder::sasl_users). Returns `None` for any other login.
    #[must_use]
    pub fn log_in(&self, address: IpAddr, user: &str, password: &str) -> Option<Caller> {
        let mut caller = self.caller(address);
        let known = self.sasl_users.as_ref().and_then(|users| users.0.get(user));
        if known.is_some_and(|known| is_same_secret(known.as_bytes(), password.as_bytes())) {
            self.add_login(&mut caller, Scheme::Sasl, user).ok()?;
            return Some(caller);
        }
        let credentials = alloc::format!("{user}:{password}");
        let super_digest = self.super_digest.as_deref();
        caller
            .authenticate("digest", credentials.as_bytes(), super_digest)
            .ok()?;
        caller.is_super().then_some(caller)
    }

    /// Returns whether `caller` has one of the
    /// [`required_schemes`](ConfigBuilder::required_schemes), or none is required.
    #[must_use]
    pub fn admits(&self, caller: &Caller) -> bool {
        let required = self.required_schemes.as_ref();
        required.is_none_or(|names| names.iter().any(|name| caller.has_scheme(name)))
    }

    /// Adds an identity that SASL or TLS has verified.
    pub(crate) fn add_login(
        &self,
        caller: &mut Caller,
        scheme: Scheme,
        id: &str,
    ) -> Result<(), ErrorCode> {
        caller.add_login(scheme, id)?;
        if self.super_users.contains(&(scheme, id.into())) {
            caller.become_super();
        }
        Ok(())
    }

    /// Returns the time-out of a session whose client asks for `requested_ms`.
    pub(crate) fn negotiate(&self, requested_ms: i32) -> Duration {
        let requested = Duration::from_millis(u64::try_from(requested_ms).unwrap_or(0));
        requested.clamp(self.min_session_timeout, self.max_session_timeout)
    }

    /// Returns the time between two ticks, which is the precision of all timers.
    pub(crate) fn tick_interval(&self) -> Duration {
        (self.min_session_timeout / 20).min(Duration::from_millis(100))
    }

    /// Returns the output from which further requests of a connection wait until the client reads.
    pub(crate) const fn output_goal_bytes(&self) -> usize {
        self.connection_buffer_bytes.div_ceil(16)
    }

    /// Returns the limit on output that cannot wait until the client reads.
    pub(crate) const fn max_output_bytes(&self) -> usize {
        self.connection_buffer_bytes.saturating_mul(4)
    }

    /// Returns the limit on the sessions that one node owns. Sessions outlive their connections.
    pub(crate) const fn max_sessions(&self) -> usize {
        self.max_connections.saturating_mul(4)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            min_session_timeout: Duration::from_secs(4),
            max_session_timeout: Duration::from_secs(40),
            handshake_timeout: Duration::from_secs(10),
            commit_timeout: Duration::ZERO,
            sync_limit: Duration::MAX,
            sweep_interval: Duration::from_secs(60),
            max_connections: 65_536,
            max_connections_per_address: 60,
            max_frame_bytes: 0xfffff,
            max_watches: 1_000_000,
            max_pending_bytes: 16 << 20,
            connection_buffer_bytes: 4 << 20,
            client_memory_bytes: 256 << 20,
            is_client_memory_chosen: false,
            batches_in_flight: 2,
            allows_ttl_nodes: false,
            skips_acls: false,
            super_digest: None,
            sasl_users: None,
            super_users: Vec::new(),
            required_schemes: None,
            allows_reconfig: false,
            enforces_quotas: false,
            has_read_only_mode: false,
            #[cfg(feature = "planted")]
            planted: None,
        }
    }
}

/// A builder of a [`Config`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ConfigBuilder(Config);

impl ConfigBuilder {
    /// Sets the range into which the time-out of a session is clamped. Default: 4 s to 40 s.
    ///
    /// A node serves a session only if the log commits an entry in well under a third of its
    /// time-out, or two thirds with [`Server::caught_up`](crate::Server::caught_up).
    pub const fn session_timeouts(mut self, min: Duration, max: Duration) -> Self {
        self.0.min_session_timeout = min;
        self.0.max_session_timeout = max;
        self
    }

    /// Sets how long a new connection may take to send its first frame. Default: 10 s.
    pub const fn handshake_timeout(mut self, timeout: Duration) -> Self {
        self.0.handshake_timeout = timeout;
        self
    }

    /// Allows more time for a commit while the log has a leader, as slow disks need. Default: zero.
    ///
    /// An entry is *overdue* when it has waited for its commit for a third of a session's time-out,
    /// or for four fifths of the [`sync_limit`](Self::sync_limit) if that is less. While the log
    /// has a leader, the entry must also have waited for this time-out.
    pub const fn commit_timeout(mut self, timeout: Duration) -> Self {
        self.0.commit_timeout = timeout;
        self
    }

    /// Sets how long a node that is cut off keeps its clients, as `syncLimit` does. It then
    /// closes their connections, and they resume their sessions elsewhere.
    ///
    /// To notice that it is cut off, a node with sessions proposes an entry after a fifth of this
    /// time. The log must commit that entry in the remaining time, which
    /// [`commit_timeout`](Self::commit_timeout) can extend. Each step may be one tick late.
    /// Default: no limit.
    pub const fn sync_limit(mut self, limit: Duration) -> Self {
        self.0.sync_limit = limit;
        self
    }

    /// Sets how often the leader deletes empty containers and expired TTL nodes. Default: 60 s.
    pub const fn sweep_interval(mut self, interval: Duration) -> Self {
        self.0.sweep_interval = interval;
        self
    }

    /// Limits the connections of the node. The limit on its sessions is four times this number.
    /// Default: 65,536.
    pub const fn max_connections(mut self, limit: usize) -> Self {
        self.0.max_connections = limit;
        self
    }

    /// Limits the connections from one IP address. Default: 60.
    pub const fn max_connections_per_address(mut self, limit: usize) -> Self {
        self.0.max_connections_per_address = limit;
        self
    }

    /// Limits the length of a request. A longer one closes its connection. Default: `0xfffff`.
    pub const fn max_frame_bytes(mut self, limit: usize) -> Self {
        self.0.max_frame_bytes = limit;
        self
    }

    /// Limits the watches of one connection. A further one closes the connection. A watch counts
    /// once more for each 256 bytes of its path. Default: 1,000,000.
    pub const fn max_watches(mut self, limit: usize) -> Self {
        self.0.max_watches = limit;
        self
    }

    /// Limits the writes that the node has accepted and not yet applied. Beyond the limit, the node
    /// reads only from connections that have no pending request. A handshake waits for
    /// these writes, so the log should take them in under a second. Default: 16 MiB.
    pub const fn max_pending_bytes(mut self, limit: usize) -> Self {
        self.0.max_pending_bytes = limit;
        self
    }

    /// Limits the pending requests and the queued replies of one connection. The node takes no
    /// request beyond the limit, or while the replies alone exceed a sixteenth of it. Watch events
    /// cannot wait, so the node closes the connection if they exceed four times the limit. Default:
    /// 4 MiB.
    pub const fn connection_buffer_bytes(mut self, limit: usize) -> Self {
        self.0.connection_buffer_bytes = limit;
        self
    }

    /// Limits the input, pending requests, output and watches of all connections together, with the
    /// buffers of the driver. Large requests wait near the limit, and beyond it the node closes the
    /// connections that hold most. A limit below twice [`max_frame_bytes`](Self::max_frame_bytes)
    /// is raised to that. See [Memory](crate::Server#memory).
    ///
    /// Default: 256 MiB, or eight times `max_frame_bytes` if that is more. Watches do not count
    /// against the default limit.
    pub const fn client_memory_bytes(mut self, limit: usize) -> Self {
        self.0.client_memory_bytes = limit;
        self.0.is_client_memory_chosen = true;
        self
    }

    /// Limits the batches that the node has proposed and not yet applied. Further requests collect
    /// in the next batch. They also do so while the proposed batches hold `limit` MiB or more.
    /// Default: 2.
    pub const fn batches_in_flight(mut self, limit: usize) -> Self {
        self.0.batches_in_flight = limit;
        self
    }

    /// Sets whether clients may create TTL nodes, as `extendedTypesEnabled` does. Default: no.
    pub const fn ttl_nodes(mut self, are_allowed: bool) -> Self {
        self.0.allows_ttl_nodes = are_allowed;
        self
    }

    /// Sets whether every client passes every ACL, as `skipACL` does. Default: no.
    pub const fn skip_acl(mut self, is_skipped: bool) -> Self {
        self.0.skips_acls = is_skipped;
        self
    }

    /// Sets the login that passes every ACL, as `user:base64(sha1("user:password"))`.
    /// Default: none.
    pub fn super_digest(mut self, digest: impl Into<String>) -> Self {
        self.0.super_digest = Some(digest.into());
        self
    }

    /// Turns SASL DIGEST-MD5 on, and sets the name and the password of each user. Default: off.
    ///
    /// The user `super` matches every ACL of the scheme `sasl`. The server closes a connection
    /// whose login fails, or that tries to log in by Kerberos.
    pub fn sasl_users(mut self, users: impl IntoIterator<Item = (String, String)>) -> Self {
        self.0.sasl_users = Some(sasl::Users(users.into_iter().collect()));
        self
    }

    /// Adds a SASL user who passes every ACL, as `superUser` does.
    pub fn sasl_super_user(mut self, name: impl Into<String>) -> Self {
        self.0.super_users.push((Scheme::Sasl, name.into()));
        self
    }

    /// Adds the subject of a certificate that passes every ACL, as
    /// `X509AuthenticationProvider.superUser` does.
    pub fn x509_super_user(mut self, subject: impl Into<String>) -> Self {
        self.0.super_users.push((Scheme::X509, subject.into()));
        self
    }

    /// Requires an identity of one of these schemes, as `enforce.auth.schemes` does. Without it,
    /// any request but a login gets [`ErrorCode::AuthRequired`], and its connection closes. Every
    /// client has `ip`, and any password gives `digest`. Default: no identity is required.
    pub fn required_schemes(mut self, schemes: impl IntoIterator<Item = String>) -> Self {
        self.0.required_schemes = Some(schemes.into_iter().collect());
        self
    }

    /// Sets whether clients may ask to change the members, as `reconfigEnabled` does. The driver
    /// must then decide the [`reconfig_requests`](crate::Server::reconfig_requests). Default: no.
    pub const fn reconfig(mut self, is_allowed: bool) -> Self {
        self.0.allows_reconfig = is_allowed;
        self
    }

    /// Sets whether hard quotas refuse writes, as `enforceQuota` does. Default: no.
    pub const fn quotas(mut self, are_enforced: bool) -> Self {
        self.0.enforces_quotas = are_enforced;
        self
    }

    /// Sets whether a node without a quorum serves clients that accept stale reads, as
    /// `readonlymode.enabled` does. Default: no.
    pub const fn read_only_mode(mut self, is_enabled: bool) -> Self {
        self.0.has_read_only_mode = is_enabled;
        self
    }

    /// Plants a bug, to test a checker.
    #[cfg(feature = "planted")]
    pub const fn danger_plant(mut self, bug: crate::planted::Bug) -> Self {
        self.0.planted = Some(bug);
        self
    }

    /// Checks the settings.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] for the first setting that is out of range.
    pub fn build(self) -> Result<Config, ConfigError> {
        let mut config = self.0;
        let min_timeout = config.min_session_timeout.as_millis();
        let max_timeout = config.max_session_timeout.as_millis();
        // The wire has time-outs as signed 32-bit numbers of milliseconds.
        let longest = i32::MAX as u128;
        check("min_session_timeout in ms", min_timeout, 1, longest)?;
        check(
            "max_session_timeout in ms",
            max_timeout,
            min_timeout,
            longest,
        )?;
        for (name, span) in [
            ("handshake_timeout in ms", config.handshake_timeout),
            ("sync_limit in ms", config.sync_limit),
            ("sweep_interval in ms", config.sweep_interval),
        ] {
            check(name, span.as_millis(), 1, u128::MAX)?;
        }
        // A handshake needs 45 bytes.
        check(
            "max_frame_bytes",
            config.max_frame_bytes as u128,
            64,
            1 << 30,
        )?;
        for (name, limit) in [
            ("max_connections", config.max_connections),
            (
                "max_connections_per_address",
                config.max_connections_per_address,
            ),
            ("max_watches", config.max_watches),
            ("max_pending_bytes", config.max_pending_bytes),
            ("connection_buffer_bytes", config.connection_buffer_bytes),
            ("client_memory_bytes", config.client_memory_bytes),
            ("batches_in_flight", config.batches_in_flight),
        ] {
            check(name, limit as u128, 1, u128::MAX)?;
        }
        if let Some(names) = &config.required_schemes {
            check(
                "the number of required_schemes",
                names.len() as u128,
                1,
                u128::MAX,
            )?;
            let is_known =
                |name: &str| name == "ip" || Scheme::ALL.map(Scheme::name).contains(&name);
            if let Some(name) = names.iter().find(|name| !is_known(name)) {
                return Err(ConfigError::UnknownScheme(name.clone()));
            }
        }
        // A message above an eighth of the limit may close connections.
        let frames = if config.is_client_memory_chosen { 2 } else { 8 };
        let least = config.max_frame_bytes.saturating_mul(frames);
        config.client_memory_bytes = config.client_memory_bytes.max(least);
        Ok(config)
    }
}

const fn check(name: &'static str, value: u128, min: u128, max: u128) -> Result<(), ConfigError> {
    if value < min {
        Err(ConfigError::TooSmall { name, value, min })
    } else if value > max {
        Err(ConfigError::TooLarge { name, value, max })
    } else {
        Ok(())
    }
}

/// The reason why settings are invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A setting is below its range.
    #[error("{name} ({value}) must be at least {min}")]
    TooSmall {
        /// The setting, and its unit.
        name: &'static str,
        /// Its value.
        value: u128,
        /// The least valid value.
        min: u128,
    },
    /// A setting is above its range.
    #[error("{name} ({value}) must be at most {max}")]
    TooLarge {
        /// The setting, and its unit.
        name: &'static str,
        /// Its value.
        value: u128,
        /// The greatest valid value.
        max: u128,
    },
    /// No client can have an identity of a required scheme.
    #[error("a required scheme ({0}) must be digest, ip, sasl or x509")]
    UnknownScheme(String),
}
