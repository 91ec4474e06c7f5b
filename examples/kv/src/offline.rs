//! The commands `restore` and `recover`.

use std::path::Path;

use synod::wording::of_directory;
use synod::{Event, Protocol, Server, StartError};
use synod_core::ClusterId;
use synod_node::backup::{self, Survivor};
use synod_node::wal::WalConfig;

use crate::args::{RecoverArgs, RestoreArgs};
use crate::operator;
use crate::output::{log_line, print_line};
use crate::store::Store;

/// Fills the directory of the first node of a new cluster from a backup.
pub(crate) async fn restore(args: &RestoreArgs) -> Result<(), String> {
    let unreadable = |why| crate::serve::explain(StartError::Restore(why));
    let (info, source) = backup::open_argument(&args.file).map_err(unreadable)?;
    // A cluster of this program has a number instead of a name.
    let file = &args.file;
    if let Some(name) = info
        .cluster
        .as_ref()
        .filter(|it| it.parse::<u64>().is_err())
    {
        return Err(format!(
            "{file:?} is a backup of {name:?}, and must be one of synod-kv"
        ));
    }
    let (own, accepted) = (
        args.cluster_id,
        args.accept_backup_of.unwrap_or(args.cluster_id),
    );
    let origin = info.cluster.and_then(|it| it.parse::<u64>().ok());
    if let Some(id) = origin.filter(|it| ![own, accepted].contains(it)) {
        return Err(format!(
            "{file:?} is a backup of the cluster {id}, and this node belongs to the cluster {own}: \
             give the --cluster-id of `serve`, choose another file, or add --accept-backup-of {id}"
        ));
    }
    let protocol = args.protocol.or_else(|| info.protocol?.parse().ok());
    let protocol = protocol.unwrap_or_default();
    let server = Server::named(ClusterId(own), &args.node_name)
        .accept_backup_of(ClusterId(accepted))
        .peers(args.peers.list()?.unwrap_or_default())
        .data(&args.data)
        .protocol(protocol)
        .on_event(|event| {
            if let Event::Warning(text) = event {
                log_line(&format!("warning: this node {text}"));
            }
        });
    let report = server.restore_from(source).await;
    print_line(&report.map_err(crate::serve::explain)?.to_string());
    print_line(&format!(
        "then run `serve --protocol {} --cluster-id {own}` with --name {} and the same --peers and --data",
        protocol.as_str(),
        args.node_name.escape_debug()
    ));
    Ok(())
}

/// Opens the directory of a survivor, and prints its rank and the risks of a recovery.
fn survivor(data: &Path, report: fn(&str)) -> Result<Survivor, String> {
    let open = match operator::protocol_of(data)? {
        Protocol::Raft => Survivor::open::<synod_raft::Raft>,
        Protocol::Zab => Survivor::open::<synod_zab::Zab>,
        _ => Survivor::open::<synod_paxos::log::MultiPaxos>,
    };
    let survivor = open(data, WalConfig::default());
    let survivor = survivor.map_err(|error| error.to_string())?;
    report(&survivor.report().with_labels(&of_directory(data).labels()));
    Ok(survivor)
}

/// Makes a backup from the directory of a survivor, if the operator has accepted the risks.
pub(crate) fn recover(args: &RecoverArgs) -> Result<(), String> {
    let data = &args.data;
    let Some(file) = args.file.as_deref().filter(|_| args.accept_data_loss) else {
        survivor(data, print_line)?;
        return Err("nothing was written; to take these risks, run `synod-kv recover FILE --data DIR --accept-data-loss`".into());
    };
    let is_piped = file == Path::new("-");
    let report = if is_piped { log_line } else { print_line };
    let state = survivor(data, report)?.into_backup(Store::with_sessions());
    let info = state
        .and_then(|state| match is_piped {
            true => backup::copy(state, std::io::stdout(), file),
            false => backup::save(state, file),
        })
        .map_err(|error| error.to_string())?;
    let info = info.with_labels(&of_directory(data).labels());
    report(&format!("saved {file:?}: {info}"));
    report("`synod-kv restore` makes a new cluster from this file");
    Ok(())
}
