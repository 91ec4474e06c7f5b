//! The storage under the conformance suite, the rules of the layout, and a crash at each step.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use synod::Replicated as _;
use synod_core::client::{ClientAnswer, ClientCall, ClientRequest, RequestId};
use synod_core::conform::{self, Workload};
use synod_core::io::StorageError;
use synod_core::machine::Batch;
use synod_core::replicated_log::{LogLoad, LogLoaded, LogRecord, MemoryLog, Restored};
use synod_core::session::ClientId;
use synod_core::{GroupId, LogIndex, NodeId, Storage};
use synod_testkit::open_files::reserve_clusters;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::client::{Client, ask_any};
use crate::cluster::{Ports, settled};
use crate::database::{Database, GroupStorage, Storages};
use crate::demo::{check, key_of_each_shard};
use crate::layout::{Address, Change, DIRECTORY, Layout};
use crate::store::Write;
use crate::wire::{Connection, Request};
use crate::{Result, serve};

/// The storage of a group, with a function that runs before each write.
struct Hooked<F>(GroupStorage, F);

#[async_trait::async_trait]
impl<F, R> Storage for Hooked<F>
where
    F: Fn() -> R + Send + Sync,
    R: Future<Output = ()> + Send,
{
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Restored = Restored;

    async fn restore(&self) -> Result<Restored, StorageError> {
        self.0.restore().await
    }

    async fn write(&self, records: Batch<LogRecord>) -> Result<(), StorageError> {
        self.1().await;
        self.0.write(records).await
    }

    async fn load(&self, load: LogLoad) -> Result<Option<LogLoaded>, StorageError> {
        self.0.load(load).await
    }
}

/// A group that writes at random beside the one under test.
struct Neighbour {
    database: Arc<Database>,
    group: GroupId,
    workload: Workload,
    image: MemoryLog,
    writes: u32,
}

impl Neighbour {
    /// Queues a write and does not wait for it, so that it shares a commit with the next one. Every
    /// tenth time, checks the content and deletes it instead.
    async fn work(&mut self) {
        let storage = self.database.storage(self.group);
        if self.writes.is_multiple_of(10) {
            if self.writes > 0 {
                assert_eq!(storage.restore().await.unwrap(), self.image.restored(0));
            }
            self.database.delete(self.group).now_or_never();
            self.image = MemoryLog::new();
        } else {
            let records = self.workload.next(&self.image);
            for record in records.iter() {
                self.image.apply(record.clone()).unwrap();
            }
            storage.write(records).now_or_never();
        }
        self.writes += 1;
    }
}

#[tokio::test]
async fn a_group_passes_the_suite_between_busy_neighbours() {
    let open = |directory: &Path| -> Result<_> {
        let database = Database::open(directory)?;
        let neighbours = [1, 3].map(|id| Neighbour {
            database: Arc::clone(&database),
            group: GroupId(id),
            workload: Workload::new(id),
            image: MemoryLog::new(),
            writes: 0,
        });
        let neighbours = Arc::new(tokio::sync::Mutex::new(neighbours));
        let work = move || {
            Arc::clone(&neighbours).lock_owned().then(async |mut both| {
                both.reverse();
                both[0].work().await;
            })
        };
        Ok(Hooked(database.storage(GroupId(2)), work))
    };
    let storages = conform::OnDisk::new(open);
    // Elsewhere the suite cannot lose power, and its report says so.
    #[cfg(not(target_os = "linux"))]
    let storages = storages.allow_unchecked_durability();
    println!("{}", conform::storage(storages, 7).await.unwrap());
}

#[test]
fn the_check_finds_a_lost_and_a_doubled_write() {
    assert!(check("key", "0 1 2 ", 3).is_ok());
    for value in ["0 1 ", "0 2 ", "0 1 1 2 ", "0 1 1 ", ""] {
        assert!(check("key", value, 3).is_err(), "{value}");
    }
}

fn address(id: u64) -> Address {
    format!("{id}=host-{id}:7000:8000").parse().unwrap()
}

fn founded(shards: u64) -> Layout {
    let mut layout = Layout::default();
    let founders = [1, 2, 3].map(address).into();
    layout.apply(Change::Init { shards, founders }).unwrap();
    layout
}

/// Finishes all moves, and returns their number.
fn finish_moves(layout: &mut Layout) -> usize {
    let mut count = 0;
    while let Some((&group, next)) = layout.moves.first_key_value() {
        assert!(layout.moves.len() <= 17, "16 shards and the directory");
        let since = next.since;
        layout.apply(Change::Moved { group, since }).unwrap();
        count += 1;
    }
    count
}

#[test]
fn only_the_share_of_a_new_host_moves() {
    let mut layout = founded(200);
    layout.apply(Change::Add(address(4))).unwrap();
    let moves = finish_moves(&mut layout);
    let share = Vec::from_iter(layout.held_by(NodeId(4)));
    assert!((130..170).contains(&share.len()), "{}", share.len());
    assert_eq!(moves, share.len() + 1);
    assert!(share.iter().all(|(_, it)| it.founders.is_empty()));
}

#[test]
fn the_end_of_a_move_that_was_redirected_removes_no_holder() {
    let mut layout = founded(100);
    layout.apply(Change::Add(address(4))).unwrap();
    let (&group, earlier) = layout.moves.last_key_value().unwrap();
    let since = earlier.since;
    layout.apply(Change::Remove(NodeId(4))).unwrap();
    layout.apply(Change::Moved { group, since }).unwrap();
    assert_eq!(layout.group(group).unwrap().holders.len(), 4);
    assert!(layout.moves[&DIRECTORY].target.contains(&NodeId(4)));

    finish_moves(&mut layout);
    assert_eq!(layout.held_by(NodeId(4)).count(), 0);
    assert_eq!(layout.hosts.len(), 3);
}

#[test]
fn a_wrong_change_is_refused_with_its_reason() {
    let mut layout = founded(10);
    layout.apply(Change::Add(address(4))).unwrap();
    layout.apply(Change::Remove(NodeId(1))).unwrap();
    let init = |shards| Change::Init {
        shards,
        founders: Vec::new(),
    };
    let add = |text: &str| Change::Add(text.parse().unwrap());
    for (change, reason) in [
        (init(0), "shards (0) must be from 1"),
        (init(11), "has 10 shards, not 11"),
        (add("1=host-9:1:2"), "host 1 was removed"),
        (add("2=host-9:1:2"), "host 2 is at host-2:7000"),
        (add("5=host-2:7000:1"), "host 2 is at host-2:7000"),
        (Change::Remove(NodeId(9)), "no host 9"),
        (Change::Remove(NodeId(2)), "3 hosts must stay"),
    ] {
        let error = layout.apply(change).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

/// The ring gives one of these shards to host 4.
const SHARDS: u64 = 2;

/// Four hosts in this process, of which the first three are founders.
struct Site {
    directory: tempfile::TempDir,
    ports: Ports,
    /// The writes that all hosts together may still begin. Each further one hangs.
    budget: Arc<AtomicI64>,
    /// Dropping the runtime of the hosts is a crash.
    hosts: Option<Runtime>,
    tasks: Vec<JoinHandle<()>>,
}

impl Site {
    /// Starts the hosts, and creates the shards.
    async fn found() -> Self {
        reserve_clusters(1);
        let mut site = Self {
            directory: tempfile::tempdir().unwrap(),
            ports: Ports::reserve().unwrap(),
            budget: Arc::default(),
            hosts: None,
            tasks: Vec::new(),
        };
        site.restart().await;
        ask_any(&site.via(), Request::Init(SHARDS)).await.unwrap();
        site
    }

    async fn crash(&mut self) {
        let has_ended = self.tasks.drain(..).any(|task| task.is_finished());
        assert!(!has_ended, "a host has ended by itself");
        let hosts = self.hosts.take();
        tokio::task::spawn_blocking(|| drop(hosts)).await.unwrap();
    }

    async fn restart(&mut self) {
        self.crash().await;
        self.budget.store(i64::MAX, Ordering::Relaxed);
        let mut hosts = Builder::new_multi_thread();
        let hosts = hosts.worker_threads(1).enable_all().build().unwrap();
        let founders = [1, 2, 3].map(|id| self.address(id));
        for own in [1, 2, 3, 4].map(|id| self.address(id)) {
            let directory = self.directory.path().join(own.id.to_string());
            let database = Database::open(&directory).unwrap();
            let storages = self.storages(Arc::clone(&database));
            let host = serve::run(own, founders.to_vec(), database, storages);
            // The crash itself may end a host with an error.
            let report = |outcome| println!("a host has ended: {outcome:?}");
            self.tasks.push(hosts.spawn(host.map(report)));
        }
        self.hosts = Some(hosts);
    }

    fn storages(&self, database: Arc<Database>) -> Storages {
        let budget = Arc::clone(&self.budget);
        Box::new(move |group| {
            let budget = Arc::clone(&budget);
            let spend = move || {
                let is_spent = budget.fetch_sub(1, Ordering::Relaxed) <= 0;
                async move {
                    if is_spent {
                        std::future::pending().await
                    }
                }
            };
            Ok(Box::new(Hooked(database.storage(group), spend)))
        })
    }

    fn address(&self, id: u64) -> Address {
        self.ports.address(id).parse().unwrap()
    }

    /// Returns the way to host 3, which is a member before and after each change.
    fn via(&self) -> Vec<String> {
        self.ports.via(&[3])
    }

    /// Makes a change, and crashes all hosts after so many writes. Returns whether the change has
    /// needed more writes. In both cases, it is complete afterwards.
    async fn change(&mut self, request: Request, writes: i64) -> bool {
        let via = &self.via();
        let complete = async || {
            ask_any(via, request.clone()).await.unwrap();
            let settled = tokio::time::timeout(Duration::from_secs(60), settled(via));
            settled.await.unwrap().unwrap();
        };
        let spent = async {
            while self.budget.load(Ordering::Relaxed) >= 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        self.budget.store(writes, Ordering::Relaxed);
        let has_crashed = tokio::select! {
            () = complete() => false,
            () = spent => true,
        };
        self.restart().await;
        complete().await;
        has_crashed
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // After a panic, the runtime of the test must not wait for that of the hosts.
        self.hosts
            .take()
            .into_iter()
            .for_each(Runtime::shutdown_background);
    }
}

/// Moves shards to host 4 and away again, each time with a crash after so many writes.
async fn move_with_crashes(writes: i64) -> bool {
    let mut site = Site::found().await;
    let client = Client::connect(&site.via()).await.unwrap();
    let keys = key_of_each_shard(&client, SHARDS);
    let append = async |number| {
        for key in &keys {
            client
                .write(key, Write::Append(format!("{number} ")))
                .await
                .unwrap();
        }
    };
    append(0).await;
    let join_has_crashed = site.change(Request::Add(site.address(4)), writes).await;
    let layout = settled(&site.via()).await.unwrap();
    assert_eq!(layout.held_by(NodeId(4)).count(), 1);

    append(1).await;
    let leave_has_crashed = site.change(Request::Remove(NodeId(4)), writes).await;
    append(2).await;
    for key in &keys {
        check(key, &client.read(key).await.unwrap().unwrap(), 3).unwrap();
    }
    site.crash().await;
    join_has_crashed || leave_has_crashed
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_survives_a_crash_at_each_step() {
    // Each step is a write on at least three hosts.
    let budgets = Mutex::new((0..).step_by(3));
    let next = || budgets.lock().unwrap().next().unwrap();
    let workers = (0..reserve_clusters(4)).map(async |_| while move_with_crashes(next()).await {});
    futures::future::join_all(workers).await;
    assert!(next() > 50, "the crashes have ended early");
}

#[tokio::test]
async fn a_host_that_never_came_is_replaced() {
    let mut site = Site::found().await;
    // Its id is the lowest, so it is always the first host that the directory tries to promote.
    let dead = Ports::reserve().unwrap();
    let address = Address {
        id: NodeId(0),
        ..dead.address(1).parse().unwrap()
    };
    for request in [Request::Add(address), Request::Add(site.address(4))] {
        ask_any(&site.via(), request).await.unwrap();
    }
    site.change(Request::Remove(NodeId(0)), i64::MAX).await;
    let layout = settled(&site.via()).await.unwrap();
    assert_eq!(layout.held_by(NodeId(4)).count(), 1);
    site.crash().await;
}

#[tokio::test]
async fn a_command_that_cannot_be_decoded_stops_no_shard() {
    let mut site = Site::found().await;
    let client = Client::connect(&site.via()).await.unwrap();
    client.write("key", Write::Put("1".into())).await.unwrap();

    let request = ClientRequest {
        id: RequestId(1),
        attempt: 1,
        call: ClientCall::Command {
            client: ClientId(LogIndex(2)),
            seq: 1,
            below: 0,
            command: "nonsense".into(),
        },
    };
    let connection = Connection::new(site.via().remove(0));
    let response = connection.call(Request::Call(GroupId(1), request)).await;
    assert!(matches!(response.unwrap().answer, ClientAnswer::Refused(_)));
    assert_eq!(client.read("key").await.unwrap().unwrap(), "1");
    site.crash().await;
}
