//! Commands that panic, upgrades that fail, and keys that are too long.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::UNIX_EPOCH;

use synod::bytes::Bytes;
use synod::durable::Durable as _;
use synod::{LogIndex, RequestError};

use super::*;

const TOTAL: Table<(), u64> = Table::new("total");
const FILES: Table<String, Bytes> = Table::new("files");

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Sum {
    Add(u64),
    /// Clears the total and sets a timer, before it divides.
    Divide(u64),
    DivideLater(u64),
    /// Adds 1, except on the first node that gets it. That is the leader.
    Stumble,
    /// Stores a file whose name has so many bytes.
    Store(usize),
    Load(usize),
    Delete(usize),
}

/// The ways of the upgrade to version 2, which doubles the total.
const SOUND: u8 = 0;
const ERROR: u8 = 1;
const PANIC: u8 = 2;
const MISREAD: u8 = 3;

struct Till<const VERSION: u32, const UPGRADE: u8 = SOUND>;

impl<const VERSION: u32, const UPGRADE: u8> OnTables for Till<VERSION, UPGRADE> {
    type Command = Sum;
    type Response = u64;
    type Error = String;
    type Query = ();
    type Answer = u64;

    const TABLES: Schema = &[&TOTAL, &FILES];
    const VERSION: u32 = VERSION;

    fn apply(
        tx: &mut Transaction,
        sum: Sum,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<u64, String> {
        static HAS_STUMBLED: AtomicBool = AtomicBool::new(false);
        let mut total = Self::query(tx, &()).unwrap();
        match sum {
            Sum::Add(amount) => total += amount,
            Sum::Divide(parts) => {
                TOTAL.remove(tx, &());
                cx.set_timer("add", Duration::ZERO, &Sum::Add(100));
                total /= parts;
            }
            Sum::DivideLater(parts) => cx.set_timer("divide", Duration::ZERO, &Sum::Divide(parts)),
            Sum::Stumble => {
                assert!(HAS_STUMBLED.swap(true, Relaxed));
                total += 1;
            }
            Sum::Store(bytes) => FILES.insert(tx, &"n".repeat(bytes), &vec![7; 50_000].into())?,
            Sum::Load(bytes) => _ = FILES.get(tx, &"n".repeat(bytes)).unwrap(),
            Sum::Delete(bytes) => FILES.remove(tx, &"n".repeat(bytes)),
        }
        TOTAL.insert(tx, &(), &total)?;
        Ok(total)
    }

    fn query(view: &View, (): &()) -> Result<u64, Error> {
        Ok(TOTAL.get(view, &())?.unwrap_or(0))
    }

    fn upgrade(tx: &mut Transaction, cx: &mut Context<Tables<Self>>) -> Result<(), Error> {
        if cx.version() < 2 {
            return Ok(());
        }
        let total = Self::query(tx, &())?;
        TOTAL.insert(tx, &(), &(2 * total))?;
        if UPGRADE != SOUND {
            cx.set_timer("add", Duration::ZERO, &Sum::Add(100));
        }
        match UPGRADE {
            ERROR => FILES.insert(tx, &"n".repeat(70_000), &Bytes::new()),
            PANIC => panic!("no way"),
            MISREAD => TOTAL.retyped::<(), bool>().get(tx, &()).map(drop),
            _ => Ok(()),
        }
    }

    fn since(sum: &Sum) -> u32 {
        if matches!(sum, Sum::Add(0)) { 2 } else { 0 }
    }
}

async fn submit<S>(server: &Server<Tables<S>>, sum: Sum) -> Result<u64, String>
where
    S: OnTables<Command = Sum, Response = u64, Error = String>,
{
    patient(server).submit(sum).await.unwrap()
}

/// Fails unless the client learns of a panic, and takes the outcome for unknown.
async fn assert_panics<S>(server: &Server<Tables<S>>, sum: Sum)
where
    S: OnTables<Command = Sum, Response = u64, Error = String>,
{
    let result = patient(server).submit(sum).await;
    let is_unknown = matches!(result, Err(RequestError::Unknown { .. }));
    assert!(is_unknown, "{result:?}");
    assert_says(result, "has panicked");
}

async fn replace<A: OnTables, B: OnTables>(
    nodes: &Nodes,
    servers: &[Server<Tables<A>>],
    number: u64,
) -> Server<Tables<B>> {
    let server = &servers[number as usize - 1];
    server.ready(PATIENCE).await.unwrap();
    server.shutdown().await.unwrap();
    nodes.start(number).await
}

/// The scene for the page of messages.
pub(super) async fn scene(log: Log) {
    let nodes = Nodes {
        log,
        ..Nodes::new(1)
    };
    let node = || nodes.log.of(nodes.cluster.node(1), "event");
    let server = node().start_durable(nodes.open::<Till<1>>(1).await);
    let server = server.await.unwrap();
    assert_panics(&server, Sum::Divide(0)).await;
    nodes.log.says(&["it has panicked"]).await;
    server.shutdown().await.unwrap();
    let server = node().start_durable(nodes.open::<Till<2, ERROR>>(1).await);
    let server = server.await.unwrap();
    nodes.log.says(&["has failed the upgrade"]).await;
    server.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_command_that_panics_has_no_effect_and_stops_no_node() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<Till<1>>().await;
    assert_eq!(submit(&servers[0], Sum::Add(6)).await, Ok(6));
    assert_eq!(submit(&servers[0], Sum::DivideLater(0)).await, Ok(6));
    let warning = ["3: ", "has failed the command", "divide by zero"];
    nodes.log.says(&warning).await;
    for server in &servers {
        assert_panics(server, Sum::Divide(0)).await;
    }
    assert_eq!(nodes.verify().await.unwrap(), 3);
    assert_eq!(submit(&servers[1], Sum::Add(1)).await, Ok(7));

    // Nor does a known panic stop the nodes of a rollout.
    let second = replace::<_, Till<2>>(&nodes, &servers, 2).await;
    let third = replace::<_, Till<2>>(&nodes, &servers, 3).await;
    assert_panics(&second, Sum::Divide(0)).await;
    assert_eq!(submit(&third, Sum::Add(1)).await, Ok(8));
}

#[tokio::test(start_paused = true)]
async fn a_first_panic_in_a_rollout_stops_only_the_later_build() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<Till<1>>().await;
    assert_eq!(submit(&servers[0], Sum::Add(6)).await, Ok(6));
    let later = replace::<_, Till<2>>(&nodes, &servers, 3).await;
    later.ready(PATIENCE).await.unwrap();
    assert_panics(&servers[0], Sum::Divide(0)).await;
    assert_says(soon(later.stopped()).await, EARLIER_BUILD);
    assert_eq!(submit(&servers[0], Sum::Add(1)).await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn a_panic_on_one_node_takes_only_that_node_out_of_service() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<Till<1>>().await;
    assert_eq!(submit(&servers[0], Sum::Add(6)).await, Ok(6));
    // The two others apply the command, so its client must not hear that it had no effect.
    let leader = servers[0].node().leader().unwrap();
    let leader = servers.iter().find(|it| id(it) == leader.0).unwrap();
    assert_panics(leader, Sum::Stumble).await;
    nodes.log.says(&["has failed the command"]).await;
    let has_failed = |id| nodes.log.has(&[&format!("{id}: has failed the command")]);
    let faulty = (1..=3).find(|id| has_failed(*id)).unwrap();
    let isolation = format!("{faulty}: is isolated");
    nodes.log.says(&[&isolation]).await;
    assert_eq!(submit(&servers[faulty % 3], Sum::Add(1)).await, Ok(8));
}

#[tokio::test(start_paused = true)]
async fn a_panic_at_a_damaged_row_stops_the_node() {
    let nodes = Nodes::new(1);
    let server = nodes.start::<Till<1>>(1).await;
    assert_eq!(submit(&server, Sum::Store(1)).await, Ok(0));
    server.shutdown().await.unwrap();
    for (path, mut bytes) in contents(&nodes.root.path().join("1")) {
        if let Some(at) = bytes.windows(100).position(|it| it == [7; 100]) {
            bytes[at] = 8;
            fs::write(path, bytes).unwrap();
        }
    }
    let server = nodes.start::<Till<1>>(1).await;
    let client = server.client().with_timeout(Duration::from_secs(5));
    assert!(client.submit(Sum::Load(1)).await.is_err());
    assert_says(soon(server.stopped()).await, "are damaged");
}

#[tokio::test(start_paused = true)]
async fn a_failed_upgrade_keeps_the_version_until_all_members_have_another_build() {
    Box::pin(fail_upgrade::<ERROR>("the key has 70008 bytes")).await;
    Box::pin(fail_upgrade::<PANIC>("no way")).await;
    Box::pin(fail_upgrade::<MISREAD>("\"total\"")).await;
}

async fn fail_upgrade<const UPGRADE: u8>(why: &str) {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<Till<0>>().await;
    assert_eq!(submit(&servers[0], Sum::Add(6)).await, Ok(6));
    let mut faulty = Vec::new();
    for number in 1..=3 {
        faulty.push(replace::<_, Till<2, UPGRADE>>(&nodes, &servers, number).await);
    }
    let warning = ["1: ", "has failed the upgrade to version 2", why];
    nodes.log.says(&warning).await;
    assert_eq!(submit(&faulty[0], Sum::Add(1)).await, Ok(7));
    assert_eq!(faulty[0].cluster_version(), 1);
    let refusal = faulty[0].client().submit(Sum::Add(0)).await;
    assert_says(refusal, "the upgrade to version 2 has failed");

    // The corrected build would get another state than the two others.
    let first = replace::<_, Till<2>>(&nodes, &faulty, 1).await;
    assert_eq!(submit(&first, Sum::Add(1)).await, Ok(8));
    let admin = nodes.cluster.client().build_admin().unwrap();
    let details = admin.details(id(&first)).await.unwrap();
    assert_eq!(details.counter("failed_upgrade"), Some(2));

    let _second = replace::<_, Till<2>>(&nodes, &faulty, 2).await;
    let _third = replace::<_, Till<2>>(&nodes, &faulty, 3).await;
    nodes.log.says(&["1: ", "uses version 2"]).await;
    assert_eq!(submit(&first, Sum::Add(0)).await, Ok(16));
    let details = admin.details(id(&first)).await.unwrap();
    assert_eq!(details.counter("failed_upgrade"), None);
    eventually(async || nodes.verify().await.is_ok_and(|agreeing| agreeing == 3)).await;
}

/// After a crash, a corrected build would repeat the entry, and succeed alone.
#[test]
fn the_record_of_a_failure_is_in_the_files_when_its_commit_returns() {
    let root = TempDir::new().unwrap();
    let mut tables = Tables::<Till<1>>::open(&root).unwrap();
    for (key, must_last) in [("Z", false), ("Y", true)] {
        let value = key.repeat(100);
        tables.begin().unwrap();
        let record = (key.into(), Some(value.clone().into()));
        tables.commit(&[record]).unwrap();
        let files = fs::read_dir(root.path().join("fjall-0/version/tables")).unwrap();
        let mut files = files.map(|it| fs::read(it.unwrap().path()).unwrap());
        let is_stored = files.any(|it| String::from_utf8_lossy(&it).contains(&value));
        assert_eq!(is_stored, must_last, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_key_has_a_limit_and_an_earlier_one_stays_writable() {
    let nodes = Nodes::new(1);
    // This context has no secret, as that of an entry of 0.1.6.
    let cx = &mut Context::new(LogIndex(1), UNIX_EPOCH);
    let mut tables = nodes.open::<Till<0>>(1).await;
    tables.begin().unwrap();
    assert_eq!(tables.apply(Sum::Store(5000), cx).unwrap(), Ok(0));
    tables.commit(&[]).unwrap();
    drop(tables);

    let server = nodes.start::<Till<0>>(1).await;
    assert_eq!(submit(&server, Sum::Store(1272)).await, Ok(0));
    let text = "the key has 1281 bytes, and the limit is 1280";
    assert_says(submit(&server, Sum::Store(1273)).await, text);
    assert_eq!(submit(&server, Sum::Store(5000)).await, Ok(0));
    assert_eq!(submit(&server, Sum::Delete(5000)).await, Ok(0));
    assert_says(submit(&server, Sum::Store(5000)).await, "the limit is 1280");
}

#[test]
fn check_durable_finds_a_panic() {
    let failure = catch_unwind(|| {
        let open = |directory: &Path| Ok(Tables::<Till<1>>::open(directory)?);
        check_durable(0, open, |_| Sum::Divide(0), |_| ());
    });
    let text = *failure.unwrap_err().downcast::<String>().unwrap();
    assert!(text.contains("divide by zero"), "{text}");
}
