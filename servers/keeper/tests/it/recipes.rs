//! The queue of the examples, through the crate `zookeeper-client`.

#[path = "../../examples/queue/mod.rs"]
mod queue;

use std::cell::Cell;

use futures::future::join_all;
use synod_lock::Locks;
use synod_testkit::process::Signal;
use synod_zookeeper::ZooKeeperLocks;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::link::{Link, State, connector};
use crate::process::Ensemble;
use crate::support::PATIENCE;
use queue::Contender;

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn a_contender_finds_its_node_after_a_lost_reply() {
    let link = Link::start().await;
    let client = connector().connect(&link.address).await.unwrap();
    queue::create(&client, "/lock").await.unwrap();

    link.set(State::LosesReplyAfter(0));
    let contender = Contender::enter(&client, "/lock", &[]).await.unwrap();
    assert_eq!(link.state(), State::Up, "the reply was lost");
    assert_eq!(client.list_children("/lock").await.unwrap().len(), 1);

    contender.turn().await.unwrap();
    link.set(State::LosesReplyAfter(0));
    contender.leave().await.unwrap();
    assert!(client.list_children("/lock").await.unwrap().is_empty());
}

/// Three clients use the recipe, and three `synod-lock`. Each picks its server at random.
#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn locks_have_one_holder_while_the_leader_is_killed() {
    const TURNS: usize = 4;
    let ensemble = Ensemble::start(3, "maxSessionTimeout=60000\n");
    let leader = ensemble.leader_among(&[0, 1, 2]);
    let address = ensemble.connect_string();
    let clients = join_all([(); 3].map(|()| connector().connect(&address))).await;

    let turns = Cell::new(0);
    let access = async |resource: &Mutex<u64>, token: u64| {
        let mut greatest = resource.try_lock().expect("a lock has one holder");
        assert!(token > *greatest, "tokens grow");
        *greatest = token;
        if turns.replace(turns.get() + 1) == TURNS {
            ensemble.signal(leader, Signal::KILL);
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    };

    let resource = Mutex::default();
    let by_recipe = clients.into_iter().map(async |client| {
        let client = client.unwrap();
        queue::create(&client, "/lock").await.unwrap();
        for _ in 0..TURNS {
            let contender = Contender::enter(&client, "/lock", &[]).await.unwrap();
            access(&resource, contender.turn().await.unwrap().cast_unsigned()).await;
            contender.leave().await.unwrap();
        }
    });

    let resource = Mutex::default();
    let by_synod_lock = [(); 3].map(async |()| {
        let backend = ZooKeeperLocks::new(&address).connector(connector());
        let locks = Locks::start(backend).unwrap();
        for _ in 0..TURNS {
            let held = locks.acquire("lock", PATIENCE).await.unwrap();
            access(&resource, held.fence().token().0).await;
        }
    });

    let all = async { tokio::join!(join_all(by_recipe), join_all(by_synod_lock)) };
    timeout(PATIENCE * 2, all).await.unwrap();
    assert_eq!(turns.get(), 6 * TURNS);
}
