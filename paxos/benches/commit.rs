//! Commits, reads and elections of Multi-Paxos.

#[path = "../../dev/testkit/bench_suite/log.rs"]
mod log;

use synod_paxos::log::Config;

fn main() {
    log::run("paxos", |id, voters| {
        let builder = Config::builder(id).voters(voters).seed(id.0);
        builder.build().expect("the defaults are valid")
    });
}
