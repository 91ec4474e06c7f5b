//! The reader of backups, on any bytes and on any frames with correct checksums.

use bytes::BytesMut;
use synod_core::GroupId;
use synod_core::frame::write_frame;
use synod_node::backup::{BackupError, verify};

const FRONT: &[u8] = b"synodbak\x01";

/// Reads `data` as a file, as the rest of a file, and as the bodies of frames.
pub fn read(data: &[u8]) {
    check(data);
    check(&[FRONT, data].concat());
    check(&framed(data));
}

/// Makes a file from bodies of frames, each of which follows a byte with its length.
pub fn framed(mut data: &[u8]) -> BytesMut {
    let mut file = BytesMut::from(FRONT);
    while let Some((len, rest)) = data.split_first() {
        let (body, rest) = rest.split_at(rest.len().min(usize::from(*len)));
        write_frame(GroupId(0), &mut file, |out| out.extend_from_slice(body));
        data = rest;
    }
    file
}

fn check(file: &[u8]) {
    match verify(file) {
        Ok(info) => {
            assert!(info.size_bytes < file.len() as u64);
            assert!((0..file.len()).all(|len| verify(&file[..len]).is_err()));
            assert!(verify(&[file, &[0]].concat()[..]).is_err());
        }
        Err(BackupError::Damaged { offset, .. }) => assert!(offset <= file.len() as u64),
        Err(BackupError::NotABackup | BackupError::Version { .. }) => {}
        Err(other) => panic!("bytes in memory cannot cause this error: {other}"),
    }
}
