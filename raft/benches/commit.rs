//! Commits, reads and elections of Raft.

#[path = "../../dev/testkit/bench_suite/log.rs"]
mod log;

use synod_raft::Config;

fn main() {
    log::run("raft", |id, voters| {
        let builder = Config::builder(id).voters(voters).seed(id.0);
        builder.build().expect("the defaults are valid")
    });
}
