//! The command `log dump`: a line for each entry.

use std::io::{self, BufWriter, ErrorKind, Write as _};

use bytes::Bytes;
use synod_core::Decode as _;
use synod_core::replicated_log::{Entry, EntryKind};
use synod_core::replication::Recoverable;
use synod_core::session::SessionCommand;
use synod_node::wal::Inspection;

use crate::args::DumpArgs;
use crate::store::Change;

/// Prints the entries, and ends early if the pipe is closed.
pub(crate) fn print<P: Recoverable>(log: &Inspection, args: &DumpArgs) -> Result<(), String> {
    match write::<P>(log, args) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(format!("the dump is incomplete: {error}"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn write<P: Recoverable>(log: &Inspection, args: &DumpArgs) -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    let (compacted, _) = log.contents().compacted;
    if compacted >= *args.range.start() {
        writeln!(out, "# the entries up to {} are compacted", compacted.0)?;
    }
    writeln!(out, "# index\tterm\tentry")?;
    for run in log.entries(args.range.clone()) {
        let run = run.map_err(io::Error::other)?;
        for (index, entry) in run.iter() {
            writeln!(
                out,
                "{}\t{}\t{}",
                index.0,
                run.stamp().number,
                describe::<P>(entry, args.limit_bytes)
            )?;
        }
    }
    out.flush()
}

fn describe<P: Recoverable>(entry: &Entry, limit: Option<usize>) -> String {
    let Some(command) = P::command(entry) else {
        return if entry.kind == EntryKind::Config {
            "configuration"
        } else {
            "blank"
        }
        .into();
    };
    match SessionCommand::decode_all(command.clone()) {
        Ok(SessionCommand::Command {
            client,
            seq,
            command,
            ..
        }) => format!(
            "{}\tsession {} request {seq}",
            change(&command, limit),
            client.0.0
        ),
        Ok(SessionCommand::Plain(command)) => change(&command, limit),
        Ok(SessionCommand::Open { .. }) => "open session".into(),
        Ok(SessionCommand::Close { client, .. }) => format!("close session {}", client.0.0),
        Ok(SessionCommand::Limits(limits)) => format!("{limits:?}"),
        Err(_) => format!("malformed {}", quote(&command, limit)),
    }
}

fn change(command: &Bytes, limit: Option<usize>) -> String {
    let quote = |bytes: Bytes| quote(&bytes, limit);
    match <(Bytes, Change)>::decode_all(command.clone()) {
        Ok((key, Change::Put(value))) => format!("put {} {}", quote(key), quote(value)),
        Ok((key, Change::Append(tail))) => format!("append {} {}", quote(key), quote(tail)),
        Ok((key, Change::Delete)) => format!("delete {}", quote(key)),
        Ok((key, Change::Cas(old, new))) => format!(
            "cas {} {} {}",
            quote(key),
            crate::text::or_dash(old.map(quote)),
            quote(new)
        ),
        Err(_) => format!("malformed {}", quote(command.clone())),
    }
}

/// Quotes at most `limit` bytes. Control characters and invalid UTF-8 are escaped.
fn quote(bytes: &[u8], limit: Option<usize>) -> String {
    let start = limit.and_then(|limit| bytes.get(..limit)).unwrap_or(bytes);
    let parts = start.utf8_chunks().map(|part| {
        format!(
            "{}{}",
            part.valid().escape_debug(),
            part.invalid().escape_ascii()
        )
    });
    let text: String = parts.collect();
    if start.len() < bytes.len() {
        return format!("\"{text}\"...({} bytes)", bytes.len());
    }
    format!("\"{text}\"")
}

#[cfg(test)]
mod tests {
    use super::quote;

    #[test]
    fn values_stay_on_one_line_and_say_when_they_are_cut() {
        assert_eq!(quote(b"\xc3\xa9\n\x1b\"\xff", None), r#""é\n\u{1b}\"\xff""#);
        assert_eq!(quote(b"abc", Some(2)), r#""ab"...(3 bytes)"#);
        assert_eq!(quote(b"abc", Some(3)), r#""abc""#);
    }
}
