//! The settings of a client in another process.

use std::fmt;
use std::sync::Arc;

use synod_node::stream::{InsecurePlaintext, Network, Security};

use super::dialler::Dialler;
use super::directory::Directory;
use super::greeter::Greeter;
use super::remote::Remote;
use super::{Client, RawClient, Route};
use crate::api::Api;
use crate::cluster::Cluster;
use crate::error::StartError;
use crate::runtime::Runtime;

/// A builder of a client that connects over TCP, or a [`network`](Self::network) of your own.
#[derive(Clone)]
#[must_use]
pub struct ClientBuilder {
    cluster: Option<Cluster>,
    servers: String,
    discovers: bool,
    network: Option<Arc<dyn Network>>,
    security: Arc<dyn Security>,
    #[cfg(feature = "tls")]
    tls: Option<crate::tls::TlsFiles>,
}

impl<S: Api> Client<S> {
    /// Connects to a cluster without TLS. `servers` has one or more
    /// [addresses for clients](crate::ServerBuilder::clients), as for [`ClientBuilder::new`], which has further settings.
    ///
    /// # Errors
    ///
    /// As for [`ClientBuilder::connect`].
    pub async fn connect(
        cluster: impl Into<Cluster>,
        servers: impl fmt::Display,
    ) -> Result<Self, StartError> {
        ClientBuilder::new(cluster, servers).connect().await
    }
}

impl ClientBuilder {
    /// Starts with the name of a cluster and addresses at which its servers accept clients. Each is
    /// `HOST:PORT`, `NAME=HOST:PORT` or `ID=HOST:PORT`, and commas separate them.
    ///
    /// One address is enough, and may be that of a load balancer. The client learns the addresses of
    /// all members, and follows their changes. It prefers an address that is given for a node, then
    /// the address that the node announces, and then a bare one.
    ///
    /// The client takes the cluster that a majority of the addresses leads to, or else the only one
    /// that answers. It refuses servers with another key. It follows a restored cluster of the same
    /// name, with new sessions, once a majority of the given addresses leads there and the old cluster
    /// has stopped.
    pub fn new(cluster: impl Into<Cluster>, servers: impl fmt::Display) -> Self {
        Self {
            cluster: Some(cluster.into()),
            ..Self::any_cluster(servers)
        }
    }

    /// Starts without a name. The addresses alone decide which cluster the client takes.
    pub fn any_cluster(servers: impl fmt::Display) -> Self {
        Self {
            cluster: None,
            servers: servers.to_string(),
            discovers: true,
            network: None,
            security: Arc::new(InsecurePlaintext),
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Enables mutual TLS with three PEM files. The certificate of a client has the name of node 0, which no server with
    /// TLS may be: `n0.orders.synod` in the cluster `orders`.
    #[cfg(feature = "tls")]
    pub fn tls<P: Into<std::path::PathBuf>>(
        mut self,
        certificate: P,
        key: P,
        authorities: P,
    ) -> Self {
        self.tls = Some(crate::tls::TlsFiles(
            [certificate, key, authorities].map(P::into),
        ));
        self
    }

    /// Sets a security layer of your own, for example a `Tls` that you reload.
    pub fn security(mut self, security: impl Security + 'static) -> Self {
        self.security = Arc::new(security);
        self
    }

    /// Sets the network that resolves addresses and opens streams, for servers with a
    /// [`client_network`](crate::ServerBuilder::client_network). A stream must open within 800 ms.
    /// Default: TCP.
    pub fn network(mut self, network: impl Network + 'static) -> Self {
        self.network = Some(Arc::new(network));
        self
    }

    /// Sets whether the client also uses the addresses that the members announce. Default `true`.
    ///
    /// To get answers from one node and never from another, give only its address, and turn this off.
    pub const fn discover(mut self, discovers: bool) -> Self {
        self.discovers = discovers;
        self
    }

    /// Returns a client after it has found its cluster.
    ///
    /// # Errors
    ///
    /// [`StartError`] for a bad setting, or with the failure of each server.
    pub async fn connect<S: Api>(self) -> Result<Client<S>, StartError> {
        let remote = Remote::new(self.into_dialler()?);
        remote.dialler.start().await;
        let directory = remote.dialler.directory();
        if directory.cluster.is_none() || directory.conflict.is_some() {
            let silence = || format!("no server answers: {}", directory.hint());
            let why = directory.conflict.clone().unwrap_or_else(silence);
            return Err(StartError::Unreachable(why));
        }
        drop(directory);
        Ok(RawClient::new(Route::Remote(remote)).into())
    }

    /// Returns a client that connects with its first request, for a program that may start before the cluster.
    ///
    /// # Errors
    ///
    /// [`StartError`] for a bad setting.
    pub fn build<S: Api>(self) -> Result<Client<S>, StartError> {
        self.build_raw().map(Client::from)
    }

    /// Returns a client for bytes that connects with its first request.
    ///
    /// # Errors
    ///
    /// [`StartError`] for a bad setting.
    pub fn build_raw(self) -> Result<RawClient, StartError> {
        Ok(RawClient::new(Route::Remote(Remote::new(
            self.into_dialler()?,
        ))))
    }

    pub(crate) fn into_dialler(self) -> Result<Dialler, StartError> {
        self.cluster.iter().try_for_each(Cluster::check)?;
        let mut directory = Directory::parse(&self.servers)
            .map_err(|error| StartError::setting("servers", error))?;
        directory.is_fixed = !self.discovers;
        let runtime = Runtime::current()?;
        let greeter = Greeter {
            security: self.open_security()?,
            cluster: self.cluster,
            network: self.network.unwrap_or_else(|| Arc::new(runtime.clone())),
            runtime,
            turn: 0.into(),
        };
        Ok(Dialler::new(greeter, directory))
    }

    fn open_security(&self) -> Result<Arc<dyn Security>, StartError> {
        #[cfg(feature = "tls")]
        if let Some(files) = &self.tls {
            let cluster = self
                .cluster
                .as_ref()
                .ok_or_else(|| StartError::setting("tls", "needs the name of the cluster"))?;
            return Ok(Arc::new(files.open(cluster, crate::tls::CLIENT)?));
        }
        Ok(Arc::clone(&self.security))
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder")
            .field("servers", &self.servers)
            .finish_non_exhaustive()
    }
}
