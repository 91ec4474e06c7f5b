//! The figures of `mntr` in the text format of Prometheus, under the names that ZooKeeper's
//! provider gives them: without a prefix, and with times in milliseconds.

use crate::shared::Shared;
use crate::words::Summary;

/// Returns the metrics. As in ZooKeeper, a server that does not serve has no gauges.
pub(super) async fn text(shared: &Shared) -> String {
    let summary = Summary::take(shared).await;
    let is_serving = u8::from(summary.is_some());
    let mut text = format!("# TYPE synod_serving gauge\nsynod_serving {is_serving}\n");
    let Some(summary) = summary else {
        return text;
    };
    let summary = summary.with_open_files().await;
    for (name, value) in summary.figures() {
        let kind = match name {
            "stale_sessions_expired" | "snap_count" => "counter",
            _ => "gauge",
        };
        text += &format!("# TYPE {name} {kind}\n{name} {value}\n");
    }
    let syncs = &summary.report.latencies.sync;
    text + &format!(
        "# TYPE fsynctime summary\nfsynctime_count {}\nfsynctime_sum {}\n\
        # TYPE election_time summary\nelection_time_count {}\n\
        # TYPE synod_server_state gauge\nsynod_server_state{{state=\"{}\"}} 1\n",
        syncs.count(),
        syncs.sum().as_secs_f64() * 1e3,
        summary.report.metrics.leader_changes,
        summary.mode,
    )
}
