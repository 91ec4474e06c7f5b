//! Clients whose lists of servers differ, as while one server grows into a RedLock.

use std::time::Duration;

use synod_lock::protocol::Owner;
use synod_lock::{Error, Lost, ServerError};
use synod_testkit::process::Signal;

use crate::process::Redis;
use crate::support::{
    Direct, LONG, assert_says, backend, deploy, end_quarantine, open, owner, until, urls,
};

const TTL: Duration = Duration::from_secs(2);

/// Makes a holder renew its lease at once, if its client has subscribed.
fn wake(redis: &Redis, holder: Owner) {
    redis.run(&format!("PUBLISH synod:server:{} {holder}", holder.client));
}

pub(crate) async fn a_lock_has_one_holder_while_the_list_grows() {
    let servers = deploy::<5>().await;
    for (short, long) in [(1, 3), (3, 5)] {
        servers.iter().for_each(|redis| redis.run("FLUSHALL"));
        end_quarantine(&urls(&servers)).await;
        let [old, new] = [short, long].map(|count| open(backend(&urls(&servers[..count]), LONG)));
        new.status("job").await.unwrap();
        let held = old.acquire("job", LONG).await.unwrap();
        // The holder has a bare majority, whose answers arrive last.
        let (majority, rest) = servers[..short].split_at(short / 2 + 1);
        for redis in &servers[..short] {
            until(async || redis.query("EXISTS synod:lock:job")).await;
        }
        rest.iter().for_each(|it| it.run("DEL synod:lock:job"));
        majority.iter().for_each(|it| it.run("CLIENT PAUSE 100"));
        let refused = new.try_acquire("job", LONG).await;
        assert!(matches!(refused, Err(Error::Held { .. })), "{refused:?}");

        // Both kinds of client keep working, and pass the lock to each other.
        drop(new.acquire("other", LONG).await.unwrap());
        held.release().await.unwrap();
        let held = new.acquire("job", LONG).await.unwrap();
        assert_says(old.try_acquire("job", LONG).await, "is held");
        held.release().await.unwrap();
        drop(old.acquire("job", LONG).await.unwrap());
    }
}

pub(crate) async fn the_shared_server_is_needed_only_while_its_holders_may_work() {
    let servers = deploy::<3>().await;
    let [old, new] = [1, 3].map(|count| open(backend(&urls(&servers[..count]), TTL)));
    let first = old.acquire("job", TTL).await.unwrap();
    servers[2].signal(Signal::KILL);
    drop(new.acquire("other", TTL).await.unwrap());
    let [shared, _, mut third] = servers;
    third.restart().await;
    end_quarantine(&third.url()).await;

    // The old holder renews its lease after the new client's last request.
    let lease = || shared.query::<Vec<u8>>("GET synod:lock:job");
    let last = lease();
    until(async || lease() != last || first.remaining().is_err()).await;
    shared.signal(Signal::KILL);
    let _second = new.acquire("job", TTL).await.unwrap();
    assert!(first.remaining().is_err());
}

pub(crate) async fn a_shorter_list_waits_for_the_holders_of_a_longer_one() {
    let servers = deploy::<3>().await;
    let several = open(backend(&urls(&servers), LONG));
    let held = several.acquire("job", LONG).await.unwrap();
    let holder = several.status("job").await.unwrap()[0].owner;
    until(async || servers[0].query("EXISTS synod:lock:job")).await;
    // The holder still has a majority.
    servers[0].run("DEL synod:lock:job");
    let single = Direct::new(&servers[0].url());
    let refused = single.take(owner(1, 0)).await;
    assert!(matches!(refused, Err(ServerError::Unreachable(_))));
    assert_says(refused, "a longer list");

    servers[0].run("SET synod:lock:job another");
    until(async || {
        wake(&servers[1], holder);
        held.remaining().is_err()
    })
    .await;
    assert_eq!(held.lost().await, Lost::Revoked);
}

pub(crate) async fn applications_with_other_names_do_not_hinder_each_other() {
    let servers = deploy::<3>().await;
    let [single, several] = [1, 3].map(|count| open(backend(&urls(&servers[..count]), LONG)));
    drop(several.acquire("order:1", LONG).await.unwrap());
    for name in ["report", "mail:1"] {
        drop(single.try_acquire(name, LONG).await.unwrap());
        drop(several.acquire("order:2", LONG).await.unwrap());
        // The next run comes after the server has forgotten the shorter list.
        let lists: String = servers[0].query("HGET synod:server lists");
        assert!(lists.starts_with("1 "), "{lists}");
        if name == "report" {
            servers[0].run_with("HSET synod:server lists", b"1 1 1 0");
            drop(several.acquire("order:3", LONG).await.unwrap());
        }
    }
    // Names that differ only from their first digit on belong to one application.
    assert_says(single.try_acquire("order:4", LONG).await, "`prefix`");

    let other = open(backend(&urls(&servers), LONG));
    let held = other.acquire("invoice", LONG).await.unwrap();
    let holder = other.status("invoice").await.unwrap()[0].owner;
    servers[0].signal(Signal::KILL);
    drop(other.try_acquire("refund", LONG).await.unwrap());
    let (left, killed) = (held.remaining().unwrap(), std::time::Instant::now());
    until(async || {
        wake(&servers[1], holder);
        killed.elapsed() + held.remaining().unwrap() > left
    })
    .await;
    assert!(other.try_acquire("mail:2", LONG).await.is_err());
}

pub(crate) async fn too_many_names_count_as_all_names() {
    let servers = deploy::<3>().await;
    let [old, new] = [1, 3].map(|count| open(backend(&urls(&servers[..count]), LONG)));
    drop(old.acquire("first", LONG).await.unwrap());
    drop(new.acquire("other", LONG).await.unwrap());
    for letter in 'a'..='z' {
        let name = letter.to_string().repeat(100);
        drop(old.acquire(&name, LONG).await.unwrap());
    }
    assert!(servers[0].query::<usize>("HSTRLEN synod:server names") <= 2048);
    drop(new.acquire("other", LONG).await.unwrap());
    servers[0].signal(Signal::KILL);
    assert!(new.try_acquire("job", LONG).await.is_err());
}

pub(crate) async fn lists_of_one_length_need_only_a_majority() {
    let servers = deploy::<4>().await;
    let [a, b, c, d] = servers.each_ref().map(Redis::url);
    let alias = servers[0].socket_url();
    // An operator's questions to one server are not a use of a shorter list.
    open(backend(&a, LONG)).status("job").await.unwrap();
    // A lease that is left on a minority.
    let lease = b"synod-lock/1 \xa51-1-0\xa7holding\xa17\xa9exclusive\xa3old\0\0\xcf\0\0\x04\0\0\0\0\0\xce\0\x10\0\0\xc2";
    servers[0].run_with("SET synod:lock:job", lease);
    for list in [[&a, &b, &c], [&c, &b, &alias], [&a, &b, &d]] {
        let locks = open(backend(&list.map(String::as_str).join(" "), LONG));
        let held = locks.acquire("job", LONG).await.unwrap();
        held.release().await.unwrap();
    }
    servers[0].signal(Signal::STOP);
    let locks = open(backend(&urls(&servers[..3]), LONG));
    drop(locks.try_acquire("other", LONG).await.unwrap());
}
