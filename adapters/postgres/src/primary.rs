//! The search for the primary, by which each connection of tokio-postgres opens.

use core::fmt;
use core::hash::BuildHasher as _;
use core::time::Duration;
use std::hash::RandomState;

use futures::stream::{FuturesUnordered, StreamExt as _};
use synod_time::connection::{HIDDEN_ADDRESS, PATIENCE, Password, SPLIT_PASSWORD, splits_password};
use synod_time::{TokioClock, timeout};
use tokio_postgres::config::{Host, LoadBalanceHosts, TargetSessionAttrs};
use tokio_postgres::{Config, Error};

use crate::error::{READ_ONLY, SqlError};

/// The lead of each host over the next. Without it, the clients of two hosts that both accept
/// writes would spread over them.
const HEAD_START: Duration = Duration::from_millis(250);

/// The default of [`Primary::timeout`].
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The hosts of which one is the primary, and the login.
#[derive(Clone)]
pub(crate) struct Primary<T> {
    pub(crate) config: Config,
    pub(crate) tls: T,
    pub(crate) password: Option<Password>,
    /// The time that each host has for a whole login.
    pub(crate) timeout: Duration,
}

impl<T> Primary<T> {
    pub(crate) fn new(mut config: Config, tls: T, application_name: &str) -> Self {
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        // The driver applies it to each address of a name.
        config.connect_timeout(*config.get_connect_timeout().unwrap_or(&PATIENCE));
        if config.get_application_name().is_none() {
            config.application_name(application_name);
        }
        Self {
            config,
            tls,
            password: None,
            timeout: LOGIN_TIMEOUT,
        }
    }

    /// Runs `connect` for the hosts side by side, and returns the first success, or else the error
    /// that says most. The driver checks the role, but would wait forever for a host that hangs.
    pub(crate) async fn reach<C, F>(&self, connect: impl Fn(Config) -> F) -> Result<C, SqlError>
    where
        F: Future<Output = Result<C, Error>>,
    {
        if self.splits_password() == Some(true) {
            // The code of a wrong login, which needs an operator.
            let (code, message) = ("28000".into(), SPLIT_PASSWORD.into());
            return Err(SqlError::Server { code, message });
        }
        let clock = TokioClock::new();
        let mut hosts = split(&self.config);
        let limit = (HEAD_START * (hosts.len() as u32 - 1)).saturating_add(self.timeout);
        let mut errors = Vec::new();
        let search = async {
            if let Some(source) = &self.password {
                let password = source.ask().await.map_err(SqlError::NotSent)?;
                for host in &mut hosts {
                    host.password(&password);
                }
            }

            let (mut waiting, mut patience) = (hosts.iter(), PATIENCE);
            let mut attempts = FuturesUnordered::new();
            loop {
                attempts.extend(waiting.next().cloned().map(&connect));
                let is_last = waiting.len() == 0;
                let pause = if is_last { patience } else { HEAD_START };
                match timeout(&clock, pause, attempts.next()).await {
                    Ok(Some(Err(error))) => errors.push(SqlError::from(error)),
                    Ok(end) => return Ok::<_, SqlError>(end.and_then(Result::ok)),
                    // While one host hangs, another may have been promoted. Each round leaves a socket open.
                    Err(_) if is_last => (waiting, patience) = (hosts.iter(), patience * 2),
                    Err(_) => {}
                }
            }
        };

        let found = timeout(&clock, limit, search).await;
        let rank = |error: &SqlError| (error.needs_operator(), error.code().is_some());
        let late = format!("no connection within {limit:?}");
        match (found.ok().transpose()?, errors.into_iter().max_by_key(rank)) {
            (Some(Some(connection)), _) => Ok(connection),
            // While the primary hangs, a standby's refusal does not prove a wrong setting.
            (None, Some(SqlError::Unknown(why))) => Err(SqlError::NotSent(why + "; " + &late)),
            (_, error) => Err(error.unwrap_or(SqlError::NotSent(late))),
        }
    }

    /// Returns the error of a statement for which [`reach`](Self::reach) has failed.
    pub(crate) fn judge(&self, error: SqlError) -> SqlError {
        let message = error.to_string();
        let code = match error.code() {
            // The server and the source never change a password at the same moment.
            Some("28000" | "28P01") if self.password.is_some() => {
                return SqlError::NotSent(message);
            }
            _ if error.needs_operator() => return error,
            // The driver reports two refusals of the server only as text.
            _ if message.ends_with("does not allow writes") => READ_ONLY.into(),
            _ if message.ends_with("password missing") => "28P01".into(),
            _ => return SqlError::NotSent(message),
        };
        SqlError::Server { code, message }
    }

    fn splits_password(&self) -> Option<bool> {
        let names = self.config.get_hosts().iter().map(|host| match host {
            Host::Tcp(name) => name.as_str(),
            #[cfg(unix)]
            Host::Unix(_) => "",
        });
        let database = self.config.get_dbname().unwrap_or_default();
        splits_password(&String::from_iter(names), database)
    }
}

/// The addresses, without a password.
impl<T> fmt::Display for Primary<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.splits_password() != Some(false) {
            return f.write_str(HIDDEN_ADDRESS);
        }
        let config = &self.config;
        let mut hosts = Vec::from_iter(config.get_hosts().iter().map(|host| match host {
            Host::Tcp(name) => name.clone(),
            #[cfg(unix)]
            Host::Unix(path) => path.display().to_string(),
        }));
        if hosts.is_empty() {
            hosts.extend(config.get_hostaddrs().iter().map(ToString::to_string));
        }
        for (host, port) in hosts.iter_mut().zip(config.get_ports().iter().cycle()) {
            *host = format!("{host}:{port}");
        }
        f.write_str(&hosts.join(","))
    }
}

/// Returns a configuration for each host. Lists of unequal lengths are left for the driver to refuse.
fn split(all: &Config) -> Vec<Config> {
    let (names, addresses, ports) = (all.get_hosts(), all.get_hostaddrs(), all.get_ports());
    let count = names.len().max(addresses.len());
    let fits = |length| length == 0 || length == count;
    let has_ports = ports.len() == 1 || fits(ports.len());
    if count < 2 || !(has_ports && fits(names.len()) && fits(addresses.len())) {
        return vec![all.clone()];
    }

    let mut hosts = vec![without_hosts(all); count];
    for (index, one) in hosts.iter_mut().enumerate() {
        _ = names.get(index).map(|name| match name {
            Host::Tcp(name) => one.host(name),
            #[cfg(unix)]
            Host::Unix(path) => one.host_path(path),
        });
        _ = addresses.get(index).map(|it| one.hostaddr(*it));
        _ = ports.iter().cycle().nth(index).map(|it| one.port(*it));
    }
    if all.get_load_balance_hosts() == LoadBalanceHosts::Random {
        hosts.rotate_left(RandomState::new().hash_one(()) as usize % count);
    }
    hosts
}

/// The driver cannot remove a host, so this copies all other settings.
fn without_hosts(all: &Config) -> Config {
    let mut one = Config::new();
    one.ssl_mode(all.get_ssl_mode())
        .ssl_negotiation(all.get_ssl_negotiation())
        .channel_binding(all.get_channel_binding())
        .target_session_attrs(all.get_target_session_attrs())
        .load_balance_hosts(all.get_load_balance_hosts())
        .keepalives(all.get_keepalives())
        .keepalives_idle(all.get_keepalives_idle());
    _ = all.get_user().map(|it| one.user(it));
    _ = all.get_password().map(|it| one.password(it));
    _ = all.get_dbname().map(|it| one.dbname(it));
    _ = all.get_options().map(|it| one.options(it));
    _ = all.get_connect_timeout().map(|it| one.connect_timeout(*it));
    _ = (all.get_application_name()).map(|it| one.application_name(it));
    _ = (all.get_tcp_user_timeout()).map(|it| one.tcp_user_timeout(*it));
    _ = (all.get_keepalives_interval()).map(|it| one.keepalives_interval(it));
    _ = (all.get_keepalives_retries()).map(|it| one.keepalives_retries(it));
    one
}
