//! The identity of the running program. Members of one build read all commands alike.

use std::any::TypeId;
use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Read as _};
use std::sync::LazyLock;

use crate::release::Build;
use crate::runtime::fresh_seed;
use crate::wire::digest;

/// The type and the owner of the ELF note in which the linker has stored a hash of the whole file.
const BUILD_ID: &[u8] = b"\x03\0\0\0GNU\0";

/// A program that cannot read its file differs from all others, which is slow but safe.
static PROGRAM: LazyLock<u64> = LazyLock::new(|| hash_program().unwrap_or_else(|_| fresh_seed()));

/// Returns the build of the service `S`. One program may contain several releases, as a test does.
pub(super) fn of<S: 'static>() -> Build {
    let mut hasher = DefaultHasher::new();
    (*PROGRAM, TypeId::of::<S>()).hash(&mut hasher);
    Build(hasher.finish())
}

fn hash_program() -> io::Result<u64> {
    // Unlike the path, this link leads to the running program after a deployment has replaced it.
    let mut file =
        File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    let mut bytes = vec![0; 4096];
    file.read_exact(&mut bytes)?;
    if !bytes.windows(BUILD_ID.len()).any(|it| it == BUILD_ID) {
        file.read_to_end(&mut bytes)?;
    }
    Ok(digest(&bytes))
}
