//! Mistakes in a schema: another type of key, two tables of one name, and a forgotten attribute.

mod defaults;
mod failures;
mod names;

use std::fs;
use std::marker::PhantomData;
use std::panic::catch_unwind;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod::tables::{Error, Key, OnTables, Schema, Table, Tables, Transaction, View};
use synod::test::{MemoryCluster, check_durable};
use synod::{AdminError, Context, Server};
use synod_testkit::wait::eventually;
use tempfile::TempDir;

use self::defaults::{Inner, Limit};
use super::files::contents;
use crate::pods::Log;
use crate::support::{
    PATIENCE, all_founded, all_ready, assert_says, id, in_place_of, patient, soon, stop_all,
    wait_for,
};

const EARLIER_BUILD: &str = "another build may have applied this command";

const ACCOUNTS: Table<u64, u64> = Table::new("accounts");
const NICKNAMES: Table<String, u8> = Table::new("nicknames");

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Command {
    /// Adds 1 to an account, and returns its balance.
    Credit(u8),
    /// Reads all accounts, and returns their number.
    Count,
    Clear,
    /// Inserts another type of key into `accounts`. Version 3 has a table for it.
    Nickname,
    /// Inserts another type of value into `accounts`.
    Note(u8),
    /// Inserts into a second table named `accounts`, which has the same types, and is not listed.
    Bonus,
}

/// A release whose accounts have these keys and values.
struct Bank<K, V, const VERSION: u32>(PhantomData<(K, V)>);

type First = Bank<u64, u64, 1>;

trait Account: Serialize + DeserializeOwned + From<u64> + Into<u64> + 'static {}
impl<T: Serialize + DeserializeOwned + From<u64> + Into<u64> + 'static> Account for T {}

impl<K: Key + From<u8> + 'static, V: Account, const VERSION: u32> OnTables for Bank<K, V, VERSION> {
    type Command = Command;
    type Response = u64;
    type Error = String;
    type Query = u8;
    type Answer = Option<u64>;

    const TABLES: Schema = &[&ACCOUNTS, &NICKNAMES];
    const VERSION: u32 = VERSION;

    fn apply(
        tx: &mut Transaction,
        command: Command,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<u64, String> {
        let accounts = ACCOUNTS.retyped::<K, V>();
        let all = |tx: &View| accounts.range(tx, ..).collect::<Result<Vec<_>, _>>();
        match command {
            Command::Credit(key) => {
                let balance = Self::query(tx, &key)?.unwrap_or(0) + 1;
                accounts.insert(tx, &key.into(), &balance.into())?;
                return Ok(balance);
            }
            Command::Count => return Ok(all(tx)?.len() as u64),
            Command::Clear => _ = accounts.remove_range(tx, .., 100)?,
            Command::Bonus => Table::<K, V>::new("accounts").insert(tx, &7.into(), &1.into())?,
            Command::Nickname if cx.version() >= 3 => {
                NICKNAMES.insert(tx, &String::from("ada"), &1)?;
            }
            Command::Nickname => ACCOUNTS.retyped().insert(tx, &String::from("ada"), &1)?,
            Command::Note(key) => ACCOUNTS.retyped().insert(tx, &K::from(key), &true)?,
        }
        Ok(0)
    }

    fn query(view: &View, key: &u8) -> Result<Option<u64>, Error> {
        let account = ACCOUNTS.retyped::<K, V>().get(view, &(*key).into())?;
        Ok(account.map(V::into))
    }
}

/// A key of the application, which declares its type if `IS_DECLARED`.
struct Own<K, const IS_DECLARED: bool>(K);

impl<K: From<u8>, const IS_DECLARED: bool> From<u8> for Own<K, IS_DECLARED> {
    fn from(key: u8) -> Self {
        Self(key.into())
    }
}

impl<K: Key> Key for Own<K, true> {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        K::read(input).map(Self)
    }

    fn write_type(out: &mut String) {
        K::write_type(out);
    }
}

impl<K: Key> Key for Own<K, false> {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        K::read(input).map(Self)
    }
}

macro_rules! account {
    ($name:ident { $($field:tt)* }) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name { balance: u64, $($field)* }

        impl From<u64> for $name {
            #[allow(clippy::needless_update, reason = "only some have further fields")]
            fn from(balance: u64) -> Self {
                Self { balance, ..Self::default() }
            }
        }

        impl From<$name> for u64 {
            fn from(account: $name) -> Self {
                account.balance
            }
        }
    };
}

account!(Plain {});
account!(Defaulted { #[serde(default)] note: Option<String>, #[serde(default)] inner: Inner });
account!(Limited {
    #[serde(default)]
    limit: Limit
});

struct Nodes {
    cluster: MemoryCluster,
    root: TempDir,
    log: Log,
}

impl Nodes {
    fn new(size: u64) -> Self {
        Self {
            cluster: MemoryCluster::new(size),
            root: tempfile::tempdir().unwrap(),
            log: Log::default(),
        }
    }

    async fn open<S: OnTables>(&self, id: u64) -> Tables<S> {
        let open = || Tables::open(self.root.path().join(id.to_string()));
        // A node that fails reports its end before its tables are closed.
        eventually(async || open().is_ok()).await;
        open().unwrap()
    }

    async fn start<S: OnTables>(&self, id: u64) -> Server<Tables<S>> {
        let tables = self.open(id).await;
        let node = self.log.of(self.cluster.node(id), id);
        soon(node.start_durable(tables)).await.unwrap()
    }

    async fn found<S: OnTables>(&self) -> [Server<Tables<S>>; 3] {
        let servers = tokio::join!(self.start(1), self.start(2), self.start(3)).into();
        all_founded::<Tables<S>>(&servers as &[_; 3]).await;
        // The tables store their types once the nodes know the releases of all members.
        self.log
            .says(&["1: ", "checks the types of its tables"])
            .await;
        servers
    }

    async fn verify(&self) -> Result<usize, AdminError> {
        let admin = self.cluster.client().build_admin().unwrap();
        Ok(admin.with_timeout(PATIENCE).verify().await?.majority.len())
    }
}

async fn submit<S>(server: &Server<Tables<S>>, command: Command) -> Result<u64, String>
where
    S: OnTables<Command = Command, Response = u64, Error = String>,
{
    patient(server).submit(command).await.unwrap()
}

/// The scene for the page of messages.
pub(crate) async fn one_name(log: Log) {
    let directory = tempfile::tempdir().unwrap();
    let node = log.of(MemoryCluster::new(1).node(1), "event");
    let tables = Tables::<First>::open(&directory).unwrap();
    let server = node.start_durable(tables).await.unwrap();
    log.says(&["checks the types of its tables"]).await;
    assert_eq!(submit(&server, Command::Credit(7)).await, Ok(1));
    assert!(submit(&server, Command::Nickname).await.is_err());
    log.says(&["has failed the command"]).await;
    server.shutdown().await.unwrap();
    Box::pin(failures::scene(log)).await;
}

/// Credits an account five times with keys `A`. A later release with keys `B` then gets the commands.
async fn after_upgrade<A, B>(commands: &[Command]) -> Result<u64, String>
where
    A: Key + From<u8> + 'static,
    B: Key + From<u8> + 'static,
{
    let nodes = Nodes::new(1);
    let server = nodes.start::<Bank<A, u64, 1>>(1).await;
    for _ in 0..5 {
        submit(&server, Command::Credit(7)).await?;
    }
    for command in commands {
        submit(&server, *command).await?;
    }
    // The types must also come with a snapshot.
    server.node().snapshot().await.unwrap();
    server.shutdown().await.unwrap();
    fs::remove_dir_all(nodes.root.path().join("1")).unwrap();

    let server = nodes.start::<Bank<B, u64, 2>>(1).await;
    nodes.log.says(&["uses version 2"]).await;
    let response = submit(&server, Command::Credit(7)).await;
    let answer = patient(&server).query(&7).await;
    assert_eq!(answer.ok().flatten(), response.clone().ok());
    response
}

#[tokio::test(start_paused = true)]
async fn another_type_of_key_is_refused_unless_it_is_stored_alike_or_the_table_is_empty() {
    let text = "its keys are stored as (u64), and this declaration has (i64)";
    assert_says(after_upgrade::<u64, i64>(&[]).await, text);
    assert_says(after_upgrade::<u64, Own<i64, true>>(&[]).await, text);
    assert_eq!(after_upgrade::<u64, Own<u64, true>>(&[]).await, Ok(6));
    assert_eq!(after_upgrade::<u64, Own<u64, false>>(&[]).await, Ok(6));
    assert_eq!(after_upgrade::<Own<u64, false>, u64>(&[]).await, Ok(6));
    assert_eq!(after_upgrade::<u64, i64>(&[Command::Clear]).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn another_type_of_key_stops_only_the_node_that_an_upgrade_has_reached() {
    upgrade_of_one_node::<2>().await;
    // The release has not raised its version.
    upgrade_of_one_node::<1>().await;
}

async fn upgrade_of_one_node<const VERSION: u32>() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<First>().await;
    assert_eq!(submit(&servers[0], Command::Credit(7)).await, Ok(1));
    servers[2].ready(PATIENCE).await.unwrap();
    servers[2].shutdown().await.unwrap();

    let changed = nodes.start::<Bank<i64, u64, VERSION>>(3).await;
    assert_eq!(submit(&servers[0], Command::Credit(7)).await, Ok(2));
    assert_says(soon(changed.stopped()).await, EARLIER_BUILD);
    let server = nodes.start::<First>(3).await;
    assert_eq!(submit(&server, Command::Credit(7)).await, Ok(3));
}

/// The earlier build has acknowledged the second credit, so the later one must not fail it.
#[tokio::test(start_paused = true)]
async fn another_type_of_key_stops_a_node_that_repeats_a_command_after_a_kill() {
    let nodes = Nodes::new(1);
    let (tables, earlier) = (nodes.root.path().join("1"), nodes.root.path().join("copy"));
    for balance in [1, 2] {
        let server = nodes.start::<First>(1).await;
        assert_eq!(submit(&server, Command::Credit(7)).await, Ok(balance));
        server.shutdown().await.unwrap();
        for (path, bytes) in contents(&tables).iter().filter(|_| balance == 1) {
            let path = earlier.join(path.strip_prefix(&tables).unwrap());
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
    }
    fs::remove_dir_all(&tables).unwrap();
    fs::rename(earlier, tables).unwrap();

    let changed = nodes.start::<Bank<i64, u64, 1>>(1).await;
    assert_says(soon(changed.stopped()).await, EARLIER_BUILD);
    let server = nodes.start::<First>(1).await;
    assert_eq!(submit(&server, Command::Credit(7)).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn other_types_and_unlisted_tables_fail_commands_and_stop_no_node() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<First>().await;
    assert_eq!(submit(&servers[0], Command::Credit(7)).await, Ok(1));
    assert_says(
        submit(&servers[0], Command::Nickname).await,
        "cannot use the table",
    );
    assert_says(submit(&servers[0], Command::Bonus).await, "`TABLES`");
    assert_eq!(submit(&servers[0], Command::Count).await, Ok(1));
    assert_eq!(submit(&servers[0], Command::Note(8)).await, Ok(0));
    assert_says(
        submit(&servers[0], Command::Count).await,
        "rows of (u64, bool)",
    );
    (nodes.log)
        .says(&["3: ", "has failed the command", "rows of"])
        .await;

    // Nor does the known mistake stop the node that an upgrade has reached.
    servers[2].shutdown().await.unwrap();
    let later = nodes.start::<Bank<u64, u64, 2>>(3).await;
    assert_says(
        submit(&later, Command::Nickname).await,
        "cannot use the table",
    );
    assert_eq!(submit(&later, Command::Credit(7)).await, Ok(2));

    // The cure is a new name from a new version on.
    later.shutdown().await.unwrap();
    stop_all(&servers[..2]).await;
    let cured = join_all([1, 2, 3].map(|id| nodes.start::<Bank<u64, u64, 3>>(id))).await;
    nodes.log.says(&["uses version 3"]).await;
    assert_eq!(submit(&cured[0], Command::Nickname).await, Ok(0));
    eventually(async || nodes.verify().await.is_ok_and(|agreeing| agreeing == 3)).await;
}

/// When node 3 gets the second credit, all members have its build. They had another when they applied it.
#[tokio::test(start_paused = true)]
async fn another_type_of_key_stops_a_node_that_catches_up_after_the_rollout() {
    catch_up(false).await;
    catch_up(true).await;
}

async fn catch_up(has_failed: bool) {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<First>().await;
    assert_eq!(submit(&servers[2], Command::Credit(7)).await, Ok(1));
    servers[2].shutdown().await.unwrap();
    assert_eq!(submit(&servers[0], Command::Credit(7)).await, Ok(2));
    servers[1].ready(PATIENCE).await.unwrap();
    stop_all(&servers[..2]).await;

    let changed = join_all([1, 2, 3].map(|id| nodes.start::<Bank<i64, u64, 1>>(id))).await;
    assert_says(soon(changed[2].stopped()).await, EARLIER_BUILD);

    // The advice is to replace the node if the others have failed a command, or else to go back.
    if has_failed {
        assert_says(submit(&changed[0], Command::Credit(8)).await, "cannot use");
        for server in &changed[..2] {
            wait_for(server.node(), |it| it.compacted.0 > 0).await;
        }
        let admin = nodes.cluster.client().build_admin().unwrap();
        let start = nodes.start::<Bank<i64, u64, 1>>(4);
        let _new = in_place_of(&admin, id(&changed[2]), 4, start).await;
        return eventually(async || nodes.verify().await.is_ok_and(|it| it == 3)).await;
    }
    stop_all(&changed[..2]).await;
    let servers = nodes.found::<First>().await;
    assert_eq!(submit(&servers[2], Command::Credit(7)).await, Ok(3));
}

/// The later build cannot know that the earlier one fails the command, too.
#[tokio::test(start_paused = true)]
async fn a_first_mistake_in_a_rollout_spares_the_earlier_build_and_can_be_skipped() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<First>().await;
    assert_eq!(submit(&servers[2], Command::Credit(7)).await, Ok(1));
    servers[2].shutdown().await.unwrap();
    let later = nodes.start::<Bank<u64, u64, 2>>(3).await;
    // An insert through the other declaration proves nothing about the earlier build.
    assert_eq!(submit(&later, Command::Credit(8)).await, Ok(1));
    assert_says(
        submit(&servers[0], Command::Nickname).await,
        "cannot use the table",
    );

    let why = soon(later.stopped()).await.unwrap_err().to_string();
    let (entry, _) = why.split_once("entry ").unwrap().1.split_once(',').unwrap();
    let failed = format!("has failed the command of entry {entry}:");
    nodes.log.says(&["1: ", &failed]).await;
    let node = nodes.cluster.node(3).skip_entry(entry.parse().unwrap());
    let later = node
        .start_durable(nodes.open::<Bank<u64, u64, 2>>(3).await)
        .await;
    assert_eq!(submit(&later.unwrap(), Command::Credit(7)).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_row_of_a_later_build_stops_the_node_that_has_gone_back() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<Bank<u64, Plain, 1>>().await;
    servers[2].ready(PATIENCE).await.unwrap();
    servers[2].shutdown().await.unwrap();
    let later = nodes.start::<Bank<u64, Defaulted, 2>>(3).await;
    assert_eq!(submit(&later, Command::Credit(7)).await, Ok(1));
    later.shutdown().await.unwrap();

    let earlier = nodes.start::<Bank<u64, Plain, 1>>(3).await;
    assert_eq!(submit(&servers[0], Command::Credit(7)).await, Ok(2));
    assert_says(soon(earlier.stopped()).await, EARLIER_BUILD);
}

#[tokio::test(start_paused = true)]
async fn another_type_of_key_stops_the_node_of_a_rollout_that_overtakes_another() {
    let nodes = Nodes::new(3);
    let servers = nodes.found::<First>().await;
    assert_eq!(submit(&servers[0], Command::Credit(7)).await, Ok(1));
    all_ready(&servers).await;
    stop_all(&servers).await;

    let second = |id| nodes.start::<Bank<u64, u64, 2>>(id);
    let third = nodes.start::<Bank<i64, u64, 3>>(3);
    let (one, _two, third) = tokio::join!(second(1), second(2), third);
    nodes.log.says(&["uses version 2"]).await;
    assert_eq!(submit(&one, Command::Credit(7)).await, Ok(2));
    assert_says(soon(third.stopped()).await, EARLIER_BUILD);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_its_own_declaration_cannot_read_fails_the_command() {
    #[derive(Serialize)]
    struct Unknown(u64);
    impl<'a> Deserialize<'a> for Unknown {
        fn deserialize<D: serde::Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
            match IS_EARLIER.get() {
                Some(()) => Err(serde::de::Error::custom("unknown variant")),
                None => u64::deserialize(from).map(Self),
            }
        }
    }
    impl From<u64> for Unknown {
        fn from(balance: u64) -> Self {
            Self(balance)
        }
    }
    impl From<Unknown> for u64 {
        fn from(account: Unknown) -> Self {
            account.0
        }
    }
    static IS_EARLIER: std::sync::OnceLock<()> = std::sync::OnceLock::new();

    let nodes = Nodes::new(1);
    let server = nodes.start::<Bank<u64, Unknown, 1>>(1).await;
    assert_eq!(submit(&server, Command::Credit(7)).await, Ok(1));
    IS_EARLIER.set(()).unwrap();
    assert_says(submit(&server, Command::Count).await, "cannot read a row");
    assert_eq!(submit(&server, Command::Clear).await, Ok(0));
}

#[test]
fn check_durable_finds_other_types_and_unlisted_tables() {
    for second in [Command::Nickname, Command::Note(8), Command::Bonus] {
        let commands = [Command::Credit(7), Command::Count, second];
        let failure = catch_unwind(|| {
            let open = |directory: &Path| Ok(Tables::<First>::open(directory)?);
            check_durable(0, open, |rng| commands[rng.below(3) as usize], |_| 7);
        });
        let text = *failure.unwrap_err().downcast::<String>().unwrap();
        assert!(text.contains("cannot use the table"), "{text}");
    }
}
