//! The errors of `synod`, with the options of this program in their advice.

use synod::StartError;

pub(crate) fn start(error: StartError) -> String {
    match error {
        StartError::Setting {
            name: name @ ("peers" | "data"),
            why,
        } => format!("--{name} {why}"),
        StartError::Setting {
            name: "servers",
            why,
        } => format!("--cluster {why}"),
        StartError::StoredAddresses { path, why } => {
            format!("cannot read {path:?}: {why}; delete it and name all members in --peers")
        }
        other => other.to_string(),
    }
}
