//! Mutual TLS from three files.

use std::path::PathBuf;

use synod_core::NodeId;
use synod_node::stream::ANY_NODE;
use synod_node::tls::{NodeNames, Tls, TlsError, TlsMaterial};

use crate::cluster::Cluster;
use crate::error::StartError;

/// The node id of all clients.
pub(crate) const CLIENT: NodeId = NodeId(0);

/// The paths of a certificate, its key and the authorities, all in PEM.
#[derive(Clone, Debug)]
pub(crate) struct TlsFiles(pub(crate) [PathBuf; 3]);

impl TlsFiles {
    /// Reads the files, and verifies the certificate as a peer would. A client may also use the
    /// certificate of a node, as a probe on the machine of that node does.
    pub(crate) fn open(&self, cluster: &Cluster, node: NodeId) -> Result<Tls, StartError> {
        let open = |node| {
            let names = cluster.name.as_deref().map(NodeNames::of_cluster);
            let tls = Tls::with_names(node, cluster.id, names.unwrap_or_default(), self.read()?)?;
            tls.check().map(|()| tls)
        };
        let opened = match open(node) {
            Err(TlsError::Name { expected }) if node == CLIENT => match open(ANY_NODE) {
                Err(TlsError::Name { .. }) => Err(TlsError::Name {
                    expected: format!(
                        "{} or {expected}",
                        expected.replacen("n0", "client-NAME", 1)
                    ),
                }),
                as_node => as_node,
            },
            opened => opened,
        };
        opened.map_err(|error| StartError::setting("tls", error))
    }

    pub(crate) fn read(&self) -> Result<TlsMaterial, TlsError> {
        let [certificate, key, authorities] = &self.0;
        TlsMaterial::from_files(certificate, key, authorities)
    }
}
