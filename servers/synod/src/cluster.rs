//! The name of a cluster.

use std::fmt;

use synod_core::ClusterId;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::StartError;

/// The name of a cluster: up to 63 lower-case letters, digits and hyphens, because it is a part of the names in
/// certificates. Nodes and clients refuse connections to a cluster with another name.
///
/// A cluster that was built on `synod-node` has a [`ClusterId`] instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cluster {
    pub(crate) id: ClusterId,
    pub(crate) name: Option<String>,
}

impl Cluster {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let Some(name) = &self.name else {
            return Ok(());
        };
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if (1..=63).contains(&name.len())
            && name.chars().all(is_allowed)
            && name.trim_matches('-') == name
        {
            return Ok(());
        }
        let rule = "must have 1 to 63 lower-case letters, digits and inner hyphens";
        Err(StartError::setting("cluster", format!("{name:?} {rule}")))
    }
}

impl From<&str> for Cluster {
    fn from(name: &str) -> Self {
        let id = ClusterId(xxh3_64(name.as_bytes()));
        Self {
            id,
            name: Some(name.into()),
        }
    }
}

impl From<String> for Cluster {
    fn from(name: String) -> Self {
        name.as_str().into()
    }
}

impl From<ClusterId> for Cluster {
    fn from(id: ClusterId) -> Self {
        Self { id, name: None }
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{name:?}"),
            None => write!(f, "{}", self.id.0),
        }
    }
}
