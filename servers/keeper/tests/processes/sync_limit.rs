//! The clients of a server that has lost its ensemble.

use crate::support::Ensemble;

#[test]
fn a_server_without_a_quorum_closes_an_idle_connection_long_before_its_session_ends() {
    let settings = "tickTime=1000\nsyncLimit=2\nminSessionTimeout=3600000\n\
        maxSessionTimeout=3600000";
    let mut ensemble = Ensemble::of_three(settings);
    let mut idle = ensemble.client(1);
    (2..=3).for_each(|id| ensemble.crash(id));
    assert!(idle.is_closed());

    ensemble.start(2);
    ensemble.ready(2);
    let moved = idle.resume(ensemble.address(2)).unwrap();
    assert_eq!(moved.session.session, idle.session.session);
}
