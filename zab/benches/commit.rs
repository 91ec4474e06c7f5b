//! Commits, reads and elections of ZAB.

#[path = "../../dev/testkit/bench_suite/log.rs"]
mod log;

use synod_zab::Config;

fn main() {
    log::run("zab", |id, voters| {
        let builder = Config::builder(id).voters(voters).seed(id.0);
        builder.build().expect("the defaults are valid")
    });
}
