//! ZooKeeper's transaction logs.
//!
//! A log is a header, records, and the zeros with which ZooKeeper extends the file in advance. A
//! record is the Adler-32 of its body, the length of the body, the body and the byte `B`. A body is
//! a [`Header`], the fields of its type and, since 3.6, the version and value of the digest.

use alloc::string::String;
use alloc::vec::Vec;

use adler2::adler32_slice;
use bytes::{Buf as _, Bytes, BytesMut};
use synod_core::DecodeError;

use super::input::{Input, invalid, verify};
use super::{Fault, Import, VERSION};
use crate::tree::{CONTAINER, Draft, Metadata, NewNode, TTL, TTL_BITS};
use crate::wire::jute::{Jute, records};
use crate::wire::{Acl, SessionId, Zxid};

const HEADER_BYTES: usize = 16;

/// The length of the checksum and the length, with which a record begins.
const PREFIX_BYTES: usize = 12;

/// The length of the digest with its version.
const DIGEST_BYTES: usize = 12;

const END_OF_RECORD: u8 = b'B';

const CLOSE_SESSION: i32 = -11;
const CREATE_SESSION: i32 = -10;
const ERROR: i32 = -1;
const CREATE: i32 = 1;
const DELETE: i32 = 2;
const SET_DATA: i32 = 5;
const SET_ACL: i32 = 7;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
const CREATE2: i32 = 15;
const RECONFIG: i32 = 16;
const CREATE_CONTAINER: i32 = 19;
const DELETE_CONTAINER: i32 = 20;
const CREATE_TTL: i32 = 21;

records! {
    #[derive(Clone, Copy)]
    struct Header {
        session: SessionId,
        xid: i32,
        zxid: Zxid,
        unix_ms: i64,
        kind: i32,
    }

    /// A part of a multi.
    struct Part {
        kind: i32,
        fields: Bytes,
    }
}

pub(super) fn replay(import: &mut Import, input: &mut Input) -> Result<(), Fault> {
    // A server that is killed while it creates a log leaves it empty.
    if input.peek(HEADER_BYTES)?.is_empty() {
        import.torn.push(input.position());
        return Ok(());
    }
    input.take_header("ZKLG")?;
    loop {
        let len = record_len(input.peek(PREFIX_BYTES)?);
        let bytes = input.peek(len)?.clone();
        let Some((checksum, body)) = split_record(&bytes) else {
            return end(import, input, &bytes[..bytes.len().min(len - 1)]);
        };
        verify(checksum, adler32_slice(body))?;
        apply(import, bytes.slice_ref(body), input)?;
        input.skip(len);
    }
}

/// Returns the whole length that the record at the front of `bytes` declares.
fn record_len(bytes: &[u8]) -> usize {
    let body = bytes.get(8..PREFIX_BYTES).map_or(0, |mut it| it.get_u32());
    (body as usize).saturating_add(PREFIX_BYTES + 1)
}

/// Returns the checksum and the body of the record at the front of `bytes`, if it has its end.
fn split_record(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let (last, mut record) = bytes.get(..record_len(bytes))?.split_last()?;
    let body = &record[PREFIX_BYTES..];
    (*last == END_OF_RECORD).then(|| (record.get_i64(), body))
}

/// Checks the end of a log. `partial` is the rest of the record that has no end, or zeros.
///
/// A restarted server begins a new log, so any log may end with a torn record. If the record was
/// acknowledged after all, the next log shows a gap.
fn end(import: &mut Import, input: &mut Input, partial: &[u8]) -> Result<(), Fault> {
    let written = partial.iter().rposition(|byte| *byte != 0);
    let written = written.map(|last| &partial[..=last]);
    if !input.is_padding_after(partial.len())? || written.is_some_and(has_whole_record) {
        return Err(invalid(
            "a record is damaged",
            "only the last one may lack its end",
        ));
    }
    import.torn.extend(written.map(|_| input.position()));
    Ok(())
}

/// Returns whether a record only seems torn, because its damaged length reaches beyond its real end
/// or beyond later records.
fn has_whole_record(bytes: &[u8]) -> bool {
    let Some((mut prefix, rest)) = bytes.split_at_checked(PREFIX_BYTES) else {
        return false;
    };
    let is_whole =
        |(sum, body): (i64, &[u8])| !body.is_empty() && sum == adler32_slice(body).into();
    rest.split_last()
        .is_some_and(|(last, body)| *last == END_OF_RECORD && is_whole((prefix.get_i64(), body)))
        || (0..rest.len()).any(|at| split_record(&rest[at..]).is_some_and(is_whole))
}

fn apply(import: &mut Import, mut body: Bytes, input: &Input) -> Result<(), Fault> {
    let header @ Header { session, zxid, .. } = Header::take(&mut body)?;
    import.logged = Some(zxid);
    if zxid <= import.zxid {
        return Ok(());
    }
    let begins_epoch = zxid.0 >> 32 > import.zxid.0 >> 32 && zxid.0 as u32 == 1;
    if zxid.0 - 1 != import.zxid.0 && !begins_epoch {
        return Err(Fault::Gap(import.zxid, zxid));
    }
    import.zxid = zxid;
    match header.kind {
        CREATE_SESSION => _ = import.sessions.insert(session, i32::take(&mut body)?),
        CLOSE_SESSION => {
            import.sessions.remove(&session);
            // The paths are missing before 3.6, and with `closeSessionTxn.enabled=false`. Two
            // paths would be longer than a digest.
            let is_digest = body.len() == DIGEST_BYTES && body.starts_with(&VERSION.to_be_bytes());
            if !body.is_empty() && !is_digest {
                for path in Vec::<String>::take(&mut body)? {
                    import.draft.delete(&path, zxid);
                }
            }
            import.draft.delete_ephemerals(session, zxid);
        }
        MULTI => {
            let parts = Vec::<Part>::take(&mut body)?;
            if parts.iter().all(|part| part.kind != ERROR) {
                for Part { kind, mut fields } in parts {
                    write(&mut import.draft, Header { kind, ..header }, &mut fields)?;
                }
            }
        }
        _ => write(&mut import.draft, header, &mut body)?,
    }
    if !body.is_empty() && i32::take(&mut body)? == VERSION {
        import.compare(zxid, i64::take(&mut body)?.cast_unsigned(), input);
    }
    Ok(())
}

/// Removes the fields of a write from `body`, and applies it.
fn write(draft: &mut Draft, header: Header, body: &mut Bytes) -> Result<(), Fault> {
    let Header { zxid, unix_ms, .. } = header;
    match header.kind {
        CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL => create(draft, header, body)?,
        DELETE | DELETE_CONTAINER => draft.delete(&String::take(body)?, zxid),
        SET_DATA | RECONFIG => {
            let path = String::take(body)?;
            let data: Option<Bytes> = Jute::take(body)?;
            draft.set_data(&path, data.as_deref(), i32::take(body)?, zxid, unix_ms);
        }
        SET_ACL => draft.set_acl(&String::take(body)?, &Vec::take(body)?, i32::take(body)?),
        CHECK => _ = (String::take(body)?, i32::take(body)?),
        ERROR => _ = i32::take(body)?,
        kind => return Err(Fault::Type(kind)),
    }
    Ok(())
}

fn create(draft: &mut Draft, header: Header, body: &mut Bytes) -> Result<(), Fault> {
    let path = String::take(body)?;
    let data: Option<Bytes> = Jute::take(body)?;
    let acl = Vec::<Acl>::take(body)?;
    let has_session = matches!(header.kind, CREATE | CREATE2) && bool::take(body)?;
    let creates = i32::take(body)?;
    let metadata = Metadata {
        czxid: header.zxid,
        mzxid: header.zxid,
        pzxid: header.zxid,
        ctime: header.unix_ms,
        mtime: header.unix_ms,
        owner: match header.kind {
            CREATE_CONTAINER => CONTAINER,
            CREATE_TTL => TTL | (i64::take(body)? & TTL_BITS),
            _ if has_session => header.session.0,
            _ => 0,
        },
        ..Metadata::default()
    };
    let node = NewNode {
        path: &path,
        data: data.as_deref(),
        acl: &acl,
        metadata,
        has_session,
    };
    draft
        .create(&node, creates)
        .map_err(|rule| Fault::Node(path.clone(), rule))
}
