//! An operator breaks a lock, and the database refuses the late write of its holder.
#![allow(clippy::print_stdout, reason = "an example shows its results")]

use core::error::Error;
use core::time::Duration;

use synod_lock::{Fence, TokioClock};
use synod_postgres::{Connector, FenceExt as _, LockTables, PostgresLocks, TestServer};
use tokio_postgres::{Client, NoTls};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    if let Err(missing) = TestServer::programs() {
        println!("{missing}");
        return Ok(());
    }
    let server = TestServer::start()?;
    let (mut db, connection) = tokio_postgres::connect(&server.url(), NoTls).await?;
    tokio::spawn(connection);
    db.batch_execute(&LockTables::default().schema()).await?;
    db.batch_execute("CREATE TABLE reports (at timestamptz)")
        .await?;

    let store = PostgresLocks::new(Connector::new(server.url().parse()?, NoTls));
    let (locks, renewals) = synod_lock::open(store, TokioClock::new());
    renewals.on_own_thread()?;

    let first = locks.acquire("report", Duration::from_secs(30)).await?;
    for lease in locks.status("report").await? {
        println!("{lease}");
        locks.break_lock("report", lease.owner, "it hangs").await?;
    }
    let second = locks.acquire("report", Duration::from_secs(30)).await?;
    second
        .run(async |fence| write(&mut db, &fence).await)
        .await??;

    let refusal = write(&mut db, first.fence())
        .await
        .expect_err("a later holder has written");
    println!("{refusal}");
    Ok(())
}

async fn write(db: &mut Client, fence: &Fence) -> Result<(), Box<dyn Error>> {
    let tx = db.transaction().await?;
    fence.check(&tx).await?;
    tx.execute("INSERT INTO reports VALUES (now())", &[])
        .await?;
    Ok(tx.commit().await?)
}
