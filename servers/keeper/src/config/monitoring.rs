//! The settings of the admin server and of the metrics.

use super::entry::ConfigError;
use super::settings::Settings;
use crate::member::Address;

/// The settings of the ports for HTTP.
#[derive(Clone, Debug)]
pub(crate) struct Monitoring {
    pub(crate) admin: Option<HttpPort>,
    /// The port that has only `/metrics`.
    pub(crate) metrics: Option<HttpPort>,
    /// The path of the commands, without a final slash.
    pub(crate) command_path: String,
    /// Whether a visitor without a verified login may read what such a client may read.
    pub(crate) allows_anonymous: bool,
}

/// A port for HTTP.
#[derive(Clone, Debug)]
pub(crate) struct HttpPort {
    /// The key that sets the number of the port.
    pub(crate) key: &'static str,
    pub(crate) address: Address,
    /// Whether that key is absent.
    pub(crate) is_default: bool,
}

impl Monitoring {
    pub(super) fn new(settings: &mut Settings) -> Result<Self, ConfigError> {
        Ok(Self {
            admin: admin_port(settings)?,
            metrics: metrics_port(settings)?,
            command_path: command_path(settings)?,
            allows_anonymous: settings.boolean("synod.admin.anonymous", false)?,
        })
    }
}

/// A file that asks for HTTPS must not get a port in the clear.
fn admin_port(settings: &mut Settings) -> Result<Option<HttpPort>, ConfigError> {
    // ZooKeeper takes every word but `false` for `true`.
    let switch = settings.get("admin.enableServer");
    if switch.is_some_and(|entry| entry.is_off()) {
        return Ok(None);
    }
    for key in ["admin.forceHttps", "admin.needClientAuth"] {
        if settings.boolean(key, false)? {
            warn(settings, key, "turns the admin server off: it has no HTTPS");
            return Ok(None);
        }
    }
    if settings.boolean("admin.portUnification", false)? {
        warn(settings, "admin.portUnification", "gives only HTTP here");
    }
    port(settings, "admin.serverAddress", "admin.serverPort", 8080).map(Some)
}

fn metrics_port(settings: &mut Settings) -> Result<Option<HttpPort>, ConfigError> {
    let [class, http, https] = [
        "metricsProvider.className",
        "metricsProvider.httpPort",
        "metricsProvider.httpsPort",
    ];
    let name = settings.get(class).map(|it| it.value.rsplit('.').next());
    match name.flatten() {
        Some("PrometheusMetricsProvider") => {}
        None | Some("" | "DefaultMetricsProvider" | "NullMetricsProvider") => {
            warn(settings, http, "needs the className of Prometheus");
            return Ok(None);
        }
        Some(_) => {
            warn(settings, class, "is ignored: only Prometheus is built in");
            return Ok(None);
        }
    }
    warn(settings, https, "stays closed: the metrics have no HTTPS");
    if settings.get(https).is_some() && settings.get(http).is_none() {
        return Ok(None);
    }
    port(settings, "metricsProvider.httpHost", http, 7000).map(Some)
}

fn port(
    settings: &Settings,
    host_key: &str,
    key: &'static str,
    default: u16,
) -> Result<HttpPort, ConfigError> {
    let number = settings.number(key, 0..=u16::MAX.into())?;
    let port = number.map_or(default, |number| number as u16);
    let address = match settings.get(host_key) {
        Some(entry) => Address::new(&entry.value, port)
            .ok_or_else(|| entry.error("must be a host name or an IP address, without a port"))?,
        None => Address { host: None, port },
    };
    Ok(HttpPort {
        key,
        address,
        is_default: number.is_none(),
    })
}

fn command_path(settings: &Settings) -> Result<String, ConfigError> {
    let Some(entry) = settings.get("admin.commandURL") else {
        return Ok("/commands".into());
    };
    // The index has the path in its markup.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-._~".contains(c);
    if !entry.value.starts_with('/') || !entry.value.chars().all(is_plain) {
        return Err(entry.error("must begin with /, and have only letters, digits and /-._~"));
    }
    Ok(entry.value.trim_end_matches('/').into())
}

/// Warns of a key if it is set.
fn warn(settings: &mut Settings, key: &str, text: &str) {
    if let Some(entry) = settings.get(key).cloned() {
        settings.warn(&entry, text);
    }
}
