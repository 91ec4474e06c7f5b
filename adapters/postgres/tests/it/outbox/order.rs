//! The messages of a key have the order of their commits.

use synod_postgres::outbox::Outbox;
use synod_testkit::recorded;

use super::support::*;

fn insert(key: &str, payload: &str) -> String {
    format!("INSERT INTO synod_outbox (key, payload) VALUES ('{key}', '{payload}');")
}

/// The transaction that adds first commits last. A lock on a key would never let the other one end.
pub(crate) async fn overtake(server: &TestServer, store: &Store, settings: &str) {
    let (mut slow, mut fast) = (connect(server).await, connect(server).await);
    slow.run(settings).await;
    fast.run(settings).await;
    let outbox = Outbox::default();
    let slow = slow.transaction().await.unwrap();
    let fast = fast.transaction().await.unwrap();
    outbox.add(&slow, "a", "3").await.unwrap();
    outbox.add(&fast, "a", "1").await.unwrap();
    slow.client().run(&insert("a", "4")).await;
    fast.client().run(&insert("a", "2")).await;
    fast.commit().await.unwrap();
    outbox.add(&slow, "a", "5").await.unwrap();
    slow.commit().await.unwrap();
    assert_eq!(payloads(&drain(store).await), ["1", "2", "3", "4", "5"]);
}

pub(crate) async fn a_key_has_the_order_of_the_commits(server: &mut TestServer) {
    let (db, store) = install(server).await;
    db.run("CREATE ROLE inserter; GRANT INSERT ON synod_outbox TO inserter")
        .await;
    // These statistics invite a scan, whose predicate lock would abort a serializable producer.
    db.run("VACUUM ANALYZE synod_outbox").await;
    for level in ["read committed", "repeatable read", "serializable"] {
        let settings = format!("SET ROLE inserter; SET default_transaction_isolation = '{level}'");
        overtake(server, &store, &settings).await;
    }

    // A transaction may change or delete its own messages.
    let added = ["1", "undone", "2"].map(|payload| insert("a", payload));
    let changes = "UPDATE synod_outbox SET headers = 'a: b' WHERE payload = '2';
        DELETE FROM synod_outbox WHERE payload = 'undone'";
    db.run(&(added.concat() + changes)).await;
    assert_eq!(payloads(&drain(&store).await), ["1", "2"]);

    // The trigger writes the table that has fired it, whatever the producer's path finds.
    let namesake = "CREATE TEMP TABLE synod_outbox (); SET search_path = ''; BEGIN;";
    let late = insert("a", "2").replace("INTO ", "INTO public.");
    db.run(&[namesake, &late].concat()).await;
    add(&mut connect(server).await, "a", "1").await;
    db.run("COMMIT").await;
    assert_eq!(payloads(&drain(&store).await), ["1", "2"]);
}

pub(crate) async fn prepared_transactions_have_the_order_of_their_commits(server: &mut TestServer) {
    let settings = ["max_prepared_transactions=2", "fsync=off"];
    server.restart(&settings).unwrap();
    let ((slow, store), fast) = (install(server).await, connect(server).await);
    slow.run(&format!("BEGIN; {}", insert("a", "2"))).await;
    fast.run(&format!("BEGIN; {}", insert("a", "1"))).await;
    for db in [fast, slow] {
        db.run("PREPARE TRANSACTION 'x'").await;
        db.run("COMMIT PREPARED 'x'").await;
    }
    assert_eq!(payloads(&drain(&store).await), ["1", "2"]);
    server.restart(&[]).unwrap();
}

pub(crate) async fn a_bulk_load_keeps_its_order_and_blocks_no_producer(server: &mut TestServer) {
    let ((mut db, _), loader) = (install(server).await, connect(server).await);
    let load = "BEGIN; INSERT INTO synod_outbox (key, payload) SELECT n, '' FROM generate_series(1, 20000) AS n";
    loader.run(load).await;
    add(&mut db, "0", "").await;
    loader.run("COMMIT").await;
    let in_place = "(SELECT key, row_number() OVER (ORDER BY position) FROM synod_outbox) AS places
        WHERE key::bigint + 1 = row_number";
    assert_eq!(count(&db, in_place).await, 20_001);
}

pub(crate) async fn a_renamed_schema_keeps_the_order(server: &mut TestServer) {
    let (db, outbox) = (Arc::new(connect(server).await), Outbox::default());
    db.run("CREATE SCHEMA old; SET search_path = old, new")
        .await;
    outbox.create(db.clone()).await.unwrap();
    db.run("ALTER SCHEMA old RENAME TO new").await;
    db.run(&insert("a", "")).await;
    assert_eq!(count(&db, "synod_outbox WHERE position = 2").await, 1);
    outbox.create(db.clone()).await.unwrap();
    db.run("DROP SCHEMA new CASCADE").await;
}

pub(crate) async fn the_owner_upgrades_the_tables_of_92fbec9e(server: &mut TestServer) {
    let dump = recorded!("92fbec9e", "database.sql");
    let (tables, _branches) = dump.split_once("BEGIN; INSERT").unwrap();
    let schema =
        "DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO public;";
    execute(server, &[schema, tables].concat()).await;
    let db = connect(server).await;
    let store = Outbox::default().store(Arc::new(connect(server).await));
    assert_eq!(payloads(&drain(&store).await), ["failed", "unfetched"]);
    let roles = "CREATE ROLE table_owner; ALTER TABLE synod_outbox OWNER TO table_owner;
        CREATE ROLE sender; GRANT INSERT ON synod_outbox TO sender";
    db.run(roles).await;
    let sender = connector_to(config(server).options("-c role=sender"));
    let outbox = Outbox::default();
    let capture = Capture::start();
    outbox.create(sender.clone()).await.unwrap();

    outbox.create(connector(server)).await.unwrap();
    outbox.create(sender).await.unwrap();
    assert_eq!(capture.count("unordered"), 1);
    overtake(server, &store, "SET ROLE sender").await;
    // A superuser has run the upgrade, and the trigger must not have that user's rights.
    let owned =
        "pg_proc WHERE proname = 'synod_outbox_order' AND proowner = 'table_owner'::regrole";
    assert_eq!(count(&db, owned).await, 1);
}
