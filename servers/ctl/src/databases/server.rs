//! The options that name a database, and the connections to it. No message has a URL, because a URL
//! may have a password.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlPool, MySqlSslMode};
use synod::node::stream::is_loopback;
use synod_postgres::Connector;
use synod_time::connection::SPLIT_PASSWORD;
use synod_time::{TokioClock, timeout};
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connection::{from_environment, variable};
use crate::errors::Failure;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The parameter with which a URL for `mysql_async` declines TLS.
const NO_TLS_FOR_XA: &str = "require_ssl=false";

/// The default of sqlx, which accepts any certificate, and also a server without TLS. Without any
/// TLS, MySQL's usual login would fail.
const ANY_TLS_FOR_OUTBOX: &str = "ssl-mode=preferred";

#[derive(Args, Debug)]
#[command(next_help_heading = "Database")]
pub(crate) struct Options {
    /// The database, as postgres://USER:PASSWORD@HOST/NAME or mysql://...
    #[arg(long, global = true, value_name = "URL")]
    database: Option<String>,
    /// Require TLS to all databases, with these CA certificates in PEM
    #[arg(long, global = true, value_name = "FILE")]
    database_authorities: Option<PathBuf>,
    /// The table, if the application has chosen its name
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) table: Option<String>,
}

/// A database that a command talks to.
pub(super) struct Server {
    /// The option or variable that has given the URL.
    source: String,
    url: String,
    /// The file of the CA certificates, and its content.
    authorities: Option<(PathBuf, RootCertStore)>,
}

impl Options {
    /// Returns the server of `--database`.
    pub(super) fn database(&self, program: &str) -> Result<Server, Failure> {
        self.server(program, "database", self.database.as_deref())
    }

    /// Returns the server at `url`, or else the one in the variable of `option`.
    pub(super) fn server(
        &self,
        program: &str,
        option: &str,
        url: Option<&str>,
    ) -> Result<Server, Failure> {
        let (source, url) = match url {
            Some(url) => (format!("--{option}"), Some(url.to_owned())),
            None => (
                variable(program, option),
                from_environment(program, option)?,
            ),
        };
        let missing = || Failure::Usage(format!("--{option} needs a URL, or {source} does"));
        let authorities = from_environment(program, "database-authorities")?;
        let authorities = self.database_authorities.clone().or(authorities);
        let server = Server {
            url: url.ok_or_else(missing)?.trim().into(),
            source,
            authorities: authorities.map(read_authorities).transpose()?,
        };
        // The drivers of MySQL would take a part of the password for the host, and drop the rest.
        let (_, rest) = server.url.split_once("://").unwrap_or_default();
        let (login, _) = rest.rsplit_once('@').unwrap_or_default();
        if server.is_mysql() && login.contains(['/', '?', '#']) {
            return Err(server.invalid(SPLIT_PASSWORD));
        }
        Ok(server)
    }
}

impl Server {
    pub(super) fn is_mysql(&self) -> bool {
        self.url.starts_with("mysql://")
    }

    pub(super) fn connector(&self) -> Result<Connector<MakeRustlsConnect>, Failure> {
        let (config, tls) = self.postgres()?;
        Ok(Connector::new(config, tls).without_listen())
    }

    pub(super) fn postgres(&self) -> Result<(tokio_postgres::Config, MakeRustlsConnect), Failure> {
        if !self.url.starts_with("postgres://") && !self.url.starts_with("postgresql://") {
            return Err(self.invalid(
                "it must begin with postgres://, or for an outbox or a party with mysql://",
            ));
        }
        // The driver does not know this mode, which is the only one of this program.
        let url = self.url.replace("sslmode=verify-full", "sslmode=require");
        let mut config: tokio_postgres::Config = url.parse().map_err(|error| {
            // The driver would quote the rest of a password with `@` or `&` as an unknown option.
            if url.matches('@').count() > 1 {
                return self.invalid(SPLIT_PASSWORD);
            }
            let cause = std::error::Error::source(&error).filter(|_| !url.contains("password="));
            self.invalid(cause.unwrap_or(&error))
        })?;
        let (mode, roots) = match &self.authorities {
            Some((_, roots)) => (SslMode::Require, roots.clone()),
            None if config.get_ssl_mode() == SslMode::Require => {
                return Err(self.invalid("TLS needs --database-authorities"));
            }
            None if config.get_ssl_mode() != SslMode::Disable && has_remote_host(&config) => {
                return Err(self.unencrypted("sslmode=disable"));
            }
            None => (SslMode::Disable, RootCertStore::empty()),
        };
        config.ssl_mode(mode);
        #[allow(deprecated, reason = "ring is the provider of synod-node, too")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring has the default versions");
        let tls = tls.with_root_certificates(roots).with_no_client_auth();
        Ok((config, MakeRustlsConnect::new(tls)))
    }

    /// Returns the settings for XA.
    pub(super) fn mysql(&self) -> Result<mysql_async::Opts, Failure> {
        let options = mysql_async::Opts::from_url(&self.url).map_err(|it| self.invalid(it))?;
        let Some((path, _)) = self.authorities.clone() else {
            let has_chosen = self.has_parameter(NO_TLS_FOR_XA) || options.ssl_opts().is_some();
            if !has_chosen && options.socket().is_none() && is_remote(options.ip_or_hostname()) {
                return Err(self.unencrypted(NO_TLS_FOR_XA));
            }
            return Ok(options);
        };
        let tls = mysql_async::SslOpts::default().with_root_certs(vec![path.into()]);
        let tls = tls.with_disable_built_in_roots(true);
        Ok(mysql_async::OptsBuilder::from_opts(options)
            .ssl_opts(tls)
            .into())
    }

    /// Returns the settings for an outbox.
    fn mysql_outbox(&self) -> Result<MySqlConnectOptions, Failure> {
        let options: MySqlConnectOptions = self.url.parse().map_err(|it| self.invalid(it))?;
        if let Some((path, _)) = &self.authorities {
            return Ok(options.ssl_mode(MySqlSslMode::VerifyIdentity).ssl_ca(path));
        }
        let has_chosen = self.has_parameter(ANY_TLS_FOR_OUTBOX)
            || !matches!(options.get_ssl_mode(), MySqlSslMode::Preferred);
        if !has_chosen && options.get_socket().is_none() && is_remote(options.get_host()) {
            return Err(self.unencrypted(ANY_TLS_FOR_OUTBOX));
        }
        Ok(options)
    }

    /// Connects for an outbox.
    pub(super) async fn mysql_pool(&self) -> Result<MySqlPool, Failure> {
        let options = self.mysql_outbox()?;
        // A pool would repeat a refused connection, and then report only its time-out.
        let address = format!("{}:{}", options.get_host(), options.get_port());
        match timeout(&TokioClock::new(), CONNECT_TIMEOUT, options.connect()).await {
            Ok(Ok(_)) => Ok(MySqlPool::connect_lazy_with(options)),
            Ok(Err(error)) => Err(format!("no connection to {address}: {error}").into()),
            Err(late) => Err(format!("no connection to {address}: {late}").into()),
        }
    }

    /// The drivers' settings do not tell a choice from their default.
    fn has_parameter(&self, parameter: &str) -> bool {
        let (_, query) = self.url.split_once('?').unwrap_or_default();
        query
            .split('&')
            .any(|it| it.eq_ignore_ascii_case(parameter))
    }

    /// Returns the refusal of a URL that leaves TLS open. `choice` is the parameter that ends it.
    fn unencrypted(&self, choice: &str) -> Failure {
        self.invalid(format_args!(
            "its host is not a loopback address, so others could read the password and the data: \
            give the CA certificates for TLS with --database-authorities, or add {choice} to the URL's parameters if you trust the network"
        ))
    }

    fn invalid(&self, why: impl std::fmt::Display) -> Failure {
        Failure::Usage(format!("the URL in {} is unusable: {why}", self.source))
    }
}

/// Returns whether a connection may leave this machine. The driver prefers `hostaddr` to `host`.
fn has_remote_host(config: &tokio_postgres::Config) -> bool {
    let is_remote_name = |host: &Host| matches!(host, Host::Tcp(name) if is_remote(name));
    match config.get_hostaddrs() {
        [] => config.get_hosts().iter().any(is_remote_name),
        addresses => addresses.iter().any(|it| is_remote(&it.to_string())),
    }
}

fn is_remote(host: &str) -> bool {
    // Without a port, the end of an IPv6 address would count as one.
    !is_loopback(&format!("{host}:0"))
}

fn read_authorities(path: PathBuf) -> Result<(PathBuf, RootCertStore), Failure> {
    let unusable = |why: String| Failure::Usage(format!("{}: {why}", path.display()));
    let file = CertificateDer::pem_file_iter(&path).map_err(|it| unusable(it.to_string()))?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(file.map_while(Result::ok));
    if roots.is_empty() {
        return Err(unusable("it must have a certificate in PEM".into()));
    }
    Ok((path, roots))
}

#[cfg(test)]
mod tests {
    use super::{Failure, RootCertStore, Server};

    /// Returns the refusals for a URL. It only builds settings, and opens no connection.
    fn refusals(url: &str, has_authorities: bool) -> Vec<Option<String>> {
        let server = Server {
            source: "--database".into(),
            url: url.into(),
            authorities: has_authorities.then(|| ("ca.pem".into(), RootCertStore::empty())),
        };
        let failures = if server.is_mysql() {
            vec![server.mysql_outbox().err(), server.mysql().err()]
        } else {
            vec![server.postgres().err()]
        };
        let text = |(Failure::Usage(text) | Failure::Failed(text))| text;
        failures.into_iter().map(|it| it.map(text)).collect()
    }

    #[test]
    fn a_database_on_another_machine_needs_tls_or_a_choice() {
        for url in [
            "postgres://app:secret@db.example/shop",
            "postgres://app:secret@db.example/shop?sslmode=prefer",
            "postgres://app:secret@localhost,db.example/shop",
            "postgres://app:secret@localhost/shop?hostaddr=192.0.2.1",
            "postgres://app:secret@[2001:db8::1]/shop",
            "mysql://app:secret@db.example/shop",
            "mysql://app:secret@[2001:db8::1]/shop",
            "mysql://app:secret&require_ssl=false&@db.example/shop",
        ] {
            for refusal in refusals(url, false) {
                let text = refusal.unwrap_or_else(|| panic!("{url} is accepted"));
                assert!(text.contains("--database-authorities"), "{text}");
                assert!(!text.contains("secret"), "{text}");
            }
            assert!(refusals(url, true).iter().all(Option::is_none), "{url}");
        }
    }

    #[test]
    fn the_setting_in_a_refusal_ends_it() {
        let (postgres, mysql) = ("postgres://db.example/shop", "mysql://db.example/shop");
        for (url, driver, setting) in [
            (postgres, 0, "sslmode=disable"),
            (mysql, 0, "ssl-mode=preferred"),
            (mysql, 1, "require_ssl=false"),
        ] {
            let refusal = refusals(url, false).remove(driver);
            assert!(refusal.is_some_and(|it| it.contains(setting)), "{setting}");
            assert_eq!(refusals(&format!("{url}?{setting}"), false)[driver], None);
        }
        for (driver, tls) in [
            (0, "ssl-mode=disabled"),
            (0, "ssl-mode=verify_identity"),
            (1, "require_ssl=true"),
        ] {
            assert_eq!(refusals(&format!("{mysql}?{tls}"), false)[driver], None);
        }
    }

    #[test]
    fn a_database_on_this_machine_needs_no_tls() {
        for url in [
            "postgres://localhost/shop",
            "postgres://127.0.0.2:5433,[::1]/shop",
            "postgres://db.example/shop?hostaddr=127.0.0.1",
            #[cfg(unix)]
            "postgres:///shop?host=/run/postgresql",
            "mysql://localhost/shop",
            "mysql://127.0.0.1:3307/shop",
            "mysql://[::1]/shop",
            "mysql://db.example/shop?socket=/run/mysqld/mysqld.sock",
        ] {
            let refusals = refusals(url, false);
            assert!(refusals.iter().all(Option::is_none), "{url}: {refusals:?}");
        }
    }
}
