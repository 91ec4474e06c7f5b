//! Parked sagas.

use synod_commit::TokioClock;
use synod_commit::saga::{self, Saga, Step, StepError};
use synod_postgres::saga::{PostgresSagas, SagaTable};
use synod_testkit::trials::until;

use crate::{assert_says, connector, ctl};

pub(crate) async fn run(url: &str) {
    SagaTable::default().create(connector(url)).await.unwrap();
    let [order, refund] = ["order", "refund"].map(|name| {
        let ship = Step::retriable("ship", async |(), _| Err(StepError::refused("closed")));
        Saga::builder(name, ()).step(ship).build().unwrap()
    });
    let store = PostgresSagas::new(connector(url));
    let (sagas, runner) = saga::open(store, TokioClock::new(), [&order, &refund]).unwrap();
    let runner = tokio::spawn(runner.run());
    for (definition, id) in [
        (&order, "o1"),
        (&order, "o2"),
        (&order, "o3"),
        (&refund, "r1"),
    ] {
        sagas.start(definition, id, "").await.unwrap();
    }
    until(async || sagas.stuck(None).await.unwrap().len() == 4).await;
    runner.abort();
    assert_eq!(ctl(url, "saga", 0).await.matches("closed").count(), 4);

    let forgotten = "saga resolve o1 --step ship --as done --note checked";
    assert_says(ctl(url, forgotten, 2).await, "--result");
    let resolve = "saga resolve --step ship --as done --result 7 --note checked";
    let said = ctl(url, &format!("{resolve} absent o1"), 1).await;
    assert!(
        said.contains("resolved 1") && said.contains("absent: "),
        "{said}"
    );
    assert_eq!(
        ctl(url, &format!("{resolve} --parked --matching order"), 0).await,
        "o2\no3\nresolved 2\n"
    );
    let shown = ctl(url, "saga show o3", 0).await;
    assert!(
        shown.contains("result of ship: \"7\"") && shown.ends_with(": checked\n"),
        "{shown}"
    );
    assert_eq!(ctl(url, "saga --matching order", 0).await, "");
    assert_says(
        ctl(url, "saga retry --parked --matching order --note open", 1).await,
        "nothing matches",
    );

    assert_eq!(
        ctl(url, "saga retry --parked --note open", 0).await,
        "r1\nretried 1\n"
    );
    assert!(!sagas.status("r1").await.unwrap().is_parked);
    assert_says(ctl(url, "saga list", 0).await, "\"r1\"");
    assert_says(
        ctl(url, "saga abort o1 --note late", 1).await,
        "1 not aborted",
    );
}
