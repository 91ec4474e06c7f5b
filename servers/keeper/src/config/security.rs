//! The settings of SASL, of TLS, and of the port for `synod-ctl`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use synod::node::stream::ANY_NODE;
use synod::node::tls::{NodeNames, Tls as CtlTls, TlsError, TlsMaterial};

use super::entry::ConfigError;
use super::jaas::{self, Users};
use super::settings::Settings;
use super::{Secret, ensemble, properties};
use crate::member::{Address, Member};
use crate::tls::{ClientAuth, Peers, Store, Tls, TlsSettings, java_names};

/// The valid settings of security. Clones share the certificates.
#[derive(Clone, Debug)]
pub(crate) struct Security {
    /// `None` if SASL is off.
    pub(crate) users: Option<Users>,
    pub(crate) sasl_super_users: Vec<String>,
    pub(crate) x509_super_user: Option<String>,
    /// The schemes of which a client must have one. Without any, no login is required.
    pub(crate) required_schemes: Vec<String>,
    pub(crate) secure_address: Option<Address>,
    /// The TLS of the port at `secure_address`.
    pub(crate) clients: Option<Arc<Tls>>,
    pub(crate) peers: Option<Peers>,
    pub(crate) ctl: Option<Ctl>,
}

/// The port for `synod-ctl`.
#[derive(Clone, Debug)]
pub(crate) struct Ctl {
    pub(crate) address: Address,
    pub(crate) protection: Option<CtlProtection>,
}

/// The mutual TLS of the port for `synod-ctl`.
#[derive(Clone, Debug)]
pub(crate) struct CtlProtection {
    pub(crate) tls: CtlTls,
    /// The certificate, its key and the authorities.
    pub(crate) files: [PathBuf; 3],
    /// The list for `ServerBuilder::rights`.
    pub(crate) rights: String,
}

impl Security {
    pub(super) fn new(
        settings: &mut Settings,
        cluster: &str,
        ensemble: &ensemble::Ensemble,
    ) -> Result<Self, ConfigError> {
        let secure_address = ensemble.secure_address.clone();
        let client_auth = client_auth(settings)?;
        let clients = secure_address
            .as_ref()
            .map(|_| tls(settings, "ssl", client_auth));
        let clients = clients.transpose()?;
        let has_peers = settings.boolean("sslQuorum", false)? && !ensemble.members.is_empty();
        let peers = has_peers
            .then(|| peers(settings, hosts(ensemble.members.values())))
            .transpose()?;
        let users = users(settings)?;
        let mut schemes = vec!["digest", "ip"];
        schemes.extend(users.as_ref().map(|_| "sasl"));
        schemes.extend((clients.is_some() && client_auth != ClientAuth::None).then_some("x509"));
        let super_users = settings.text("superUser").into_iter();
        let super_users = super_users.chain(settings.with_prefix("superUser."));
        let sasl_super_users = super_users.map(|entry| entry.value).collect();
        let x509_super_user = settings.text("X509AuthenticationProvider.superUser");
        Ok(Self {
            users,
            sasl_super_users,
            x509_super_user: x509_super_user.map(|entry| entry.value),
            required_schemes: required_schemes(settings, &schemes)?,
            secure_address,
            clients,
            peers,
            ctl: ctl(settings, cluster)?,
        })
    }

    /// Makes the port for peers accept the hosts of `members`, beside those in `zoo.cfg`.
    pub(crate) fn list_hosts<'a>(&self, members: impl Iterator<Item = &'a Member>) {
        if let Some(peers) = &self.peers {
            peers.list(hosts(members));
        }
    }
}

fn peers(settings: &mut Settings, hosts: Vec<String>) -> Result<Peers, ConfigError> {
    let verifies_hosts = settings.boolean("ssl.quorum.hostnameVerification", true)?;
    let peers = Peers::new(
        tls(settings, "ssl.quorum", ClientAuth::Need)?,
        verifies_hosts,
        hosts,
    );
    // The operator must learn of this before the move, while ZooKeeper still runs.
    settings.warnings.extend(peers.review_own_names());
    Ok(peers)
}

fn hosts<'a>(members: impl Iterator<Item = &'a Member>) -> Vec<String> {
    let named = members.filter(|member| !member.peer.is_wildcard());
    named
        .filter_map(|member| member.peer.host.clone())
        .collect()
}

fn users(settings: &mut Settings) -> Result<Option<Users>, ConfigError> {
    let Some(entry) = settings.text("java.security.auth.login.config") else {
        return Ok(None);
    };
    let section = settings.text("sasl.serverconfig");
    let section = section.map_or_else(|| "Server".into(), |entry| entry.value);
    // The JVM also takes a URL, and a second `=` before the value.
    let path = entry
        .value
        .trim_start_matches('=')
        .trim_start_matches("file:");
    let text = properties::read(path.as_ref()).map_err(|why| why.to_string());
    let users = text.and_then(|text| jaas::users(&text, &section));
    let mut users = users.map_err(|why| entry.error(format!("cannot be used: {why}")))?;
    if users.is_none() {
        settings.warn(
            &entry,
            &format!("has no section {section:?}, so SASL is off"),
        );
    }
    let own = users.as_mut().and_then(|users| users.get_mut("super"));
    if let Some((own, given)) = own.zip(settings.text("SASLAuthenticationProvider.superPassword")) {
        *own = Secret(given.value);
    }
    Ok(users)
}

/// As in ZooKeeper, the key for SASL overrides the list. A client can get the schemes `offered`.
fn required_schemes(settings: &Settings, offered: &[&str]) -> Result<Vec<String>, ConfigError> {
    let (entry, schemes) = if settings.boolean("sessionRequireClientSASLAuth", false)? {
        (
            settings.required("sessionRequireClientSASLAuth")?,
            vec!["sasl".into()],
        )
    } else if settings.boolean("enforce.auth.enabled", false)? {
        let entry = settings.required("enforce.auth.schemes")?;
        (entry.clone(), entry.list())
    } else {
        return Ok(Vec::new());
    };
    if schemes
        .iter()
        .any(|scheme| offered.contains(&scheme.as_str()))
    {
        return Ok(schemes);
    }
    Err(entry.error(format!(
        "would refuse every client, because this server has only the schemes {offered:?}; sasl \
         needs java.security.auth.login.config, and x509 needs secureClientPort"
    )))
}

fn client_auth(settings: &Settings) -> Result<ClientAuth, ConfigError> {
    let Some(entry) = settings.text("ssl.clientAuth") else {
        return Ok(ClientAuth::Need);
    };
    match entry.value.to_ascii_lowercase().as_str() {
        "need" => Ok(ClientAuth::Need),
        "want" => Ok(ClientAuth::Want),
        "none" => Ok(ClientAuth::None),
        _ => Err(entry.error("must be need, want or none")),
    }
}

/// Loads the stores whose keys begin with `prefix`.
fn tls(
    settings: &mut Settings,
    prefix: &str,
    client_auth: ClientAuth,
) -> Result<Arc<Tls>, ConfigError> {
    // ZooKeeper 3.8 then offers only that version, and 3.9 also the earlier one.
    if let Some(entry) = settings.text(&format!("{prefix}.protocol"))
        && entry.value == "TLSv1.3"
        && settings
            .text(&format!("{prefix}.enabledProtocols"))
            .is_none()
    {
        settings.warn(
            &entry,
            "also allows TLSv1.2; enabledProtocols limits the versions",
        );
    }
    let store = |name: &str| {
        let text = |key: &str| settings.text(&format!("{prefix}.{name}.{key}"));
        let location = settings.required(&format!("{prefix}.{name}.location"))?;
        Ok(Store {
            setting: location.to_string(),
            path: location.value.into(),
            password: text("password").map(|it| it.value).unwrap_or_default(),
            password_path: text("passwordPath").map(|it| it.value.into()),
        })
    };
    let mut suites = rustls::crypto::ring::ALL_CIPHER_SUITES.to_vec();
    // The order is that of `java_names`.
    for (index, key) in ["enabledProtocols", "ciphersuites"].iter().enumerate() {
        let Some(entry) = settings.text(&format!("{prefix}.{key}")) else {
            continue;
        };
        let offered = suites.iter().map(|it| java_names(it)[index].clone());
        let rule = format!("must allow one of {:?}", BTreeSet::from_iter(offered));
        suites.retain(|suite| entry.list().contains(&java_names(suite)[index]));
        if suites.is_empty() {
            return Err(entry.error(rule));
        }
    }
    let needs_trust = client_auth != ClientAuth::None;
    let tls = Tls::new(TlsSettings {
        key_store: store("keyStore")?,
        trust_store: needs_trust.then(|| store("trustStore")).transpose()?,
        client_auth,
        suites,
    });
    tls.map(Arc::new).map_err(ConfigError)
}

fn ctl(settings: &Settings, cluster: &str) -> Result<Option<Ctl>, ConfigError> {
    let Some(address) = ensemble::address_in_keys(settings, "synod.ctl.port")? else {
        return Ok(None);
    };
    let mut given = settings.with_prefix("synod.ctl.").into_iter();
    let is_protected = given.any(|entry| !entry.key.starts_with("synod.ctl.port"));
    let protection = is_protected.then(|| ctl_protection(settings, cluster));
    let protection = protection.transpose()?;
    Ok(Some(Ctl {
        address,
        protection,
    }))
}

fn ctl_protection(settings: &Settings, cluster: &str) -> Result<CtlProtection, ConfigError> {
    let certificate = settings.required("synod.ctl.certificate")?;
    let key = settings.required("synod.ctl.key")?;
    let authorities = settings.required("synod.ctl.authorities")?;
    let files = [&certificate, &key, &authorities].map(|entry| PathBuf::from(&entry.value));
    // The names of a named cluster do not depend on its id.
    let id = synod::core::ClusterId(0);
    let open =
        |material| CtlTls::with_names(ANY_NODE, id, NodeNames::of_cluster(cluster), material);
    let tls = CtlProtection::read(&files).and_then(open);
    let tls = tls.map_err(|why| certificate.error(format!("cannot be used: {why}")))?;
    // No client gets `write`, because a command of the log could act for any session.
    let admins = settings.required("synod.ctl.admins")?;
    if admins
        .value
        .contains(|c| !matches!(c, 'a'..='z' | '0'..='9' | '-' | ',' | ' '))
    {
        return Err(admins.error("must list names such as ops for the certificate client-ops"));
    }
    let admins = admins.list();
    let rights = admins.iter().map(|name| format!("{name}=read+admin,"));
    let rights = rights.collect();
    Ok(CtlProtection { tls, files, rights })
}

impl CtlProtection {
    /// Reads the files for later handshakes. After an error the old ones stay. This blocks.
    pub(crate) fn reload(&self) -> Result<(), String> {
        let reloaded = Self::read(&self.files).and_then(|material| self.tls.reload(material));
        reloaded.map_err(|why| format!("synod.ctl.certificate cannot be used: {why}"))
    }

    fn read([chain, key, authorities]: &[PathBuf; 3]) -> Result<TlsMaterial, TlsError> {
        TlsMaterial::from_files(chain, key, authorities)
    }
}
