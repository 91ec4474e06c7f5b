//! The command `backup save`: a node streams its state to a local file.

use std::path::PathBuf;

use synod::{AdminError, ReadLevel};

use crate::args::Addresses;
use crate::output::print_line;
use crate::{client, errors, report, signals};

/// Saves a backup of the most advanced node that can take one.
pub(crate) async fn save(
    cluster: &Addresses,
    file: PathBuf,
    level: ReadLevel,
) -> Result<(), String> {
    let admin = client::admin(cluster, report::TIMEOUT)?;
    let ended = signals::ended().map_err(|error| error.to_string())?;
    let saved = tokio::select! {
        saved = admin.backup_at(&file, level) => saved,
        () = ended => return Err("no backup was saved: interrupted".into()),
    };
    let info = saved.map_err(|error| match error {
        AdminError::AllFailed(all) => format!(
            "no backup was taken: {}\nwithout a majority, only `backup save --stale` and `recover` work",
            errors::list(all)
        ),
        other => format!("no backup was saved: {}", errors::admin(other)),
    })?;
    print_line(&format!("saved {file:?}: {info}"));
    Ok(())
}
