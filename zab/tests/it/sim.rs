//! A few seeds of each simulation. The campaigns are in `tests/long/seeds.rs`.

mod cluster;
mod observer;
pub(crate) mod stored;

use synod_testkit::seeds::assert_each_passes;

use cluster::Cluster;

#[test]
fn a_few_seeds_break_no_rule() {
    assert_each_passes(&Cluster::default().simulation(), &[1]);
    assert_each_passes(&Cluster::transferring().simulation(), &[1]);
    assert_each_passes(&Cluster::losing_disks().simulation(), &[1]);
}
