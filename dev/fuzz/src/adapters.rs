//! The texts that limiters and ids read, and the commands of a replicated limiter.

use std::time::Duration;

use synod::limit::distributed::Request;
use synod::limit::{Bucket, Instant, LimitState, Operation, Proxies, Quota, deadline};
use synod::{Replicated, encoding};
use synod_id::Id;

type Command = <LimitState as Replicated>::Command;

/// Checks that each value reads back from its text, and that no value makes a limiter panic.
pub fn decode(data: &[u8]) {
    if let Ok(timeout) = deadline::decode(data) {
        assert!(deadline::decode(deadline::encode(timeout)).is_ok_and(|again| again <= timeout));
    }
    let client = Proxies::hops(3).client([10, 0, 0, 1], [data]);
    assert_eq!(client.to_string().parse(), Ok(client));
    if let Ok(command) = encoding::decode::<Command>(data) {
        apply(&command);
    }
    let text = String::from_utf8_lossy(data);
    drop(text.parse::<Proxies>());
    if let Ok(id) = Id::<()>::parse(&text) {
        assert_eq!(Id::parse(&id.to_string()), Ok(id));
    }
    if let Ok(quota) = text.parse::<Quota>() {
        assert_eq!(quota.to_string().parse(), Ok(quota));
        let mut bucket = Bucket::new(quota);
        assert!(bucket.check(Instant::START).is_ok());
        let _any_answer = bucket.reserve(Instant::NEVER, 1, Duration::MAX);
    }
}

/// A replica agrees with one that was restored from its snapshot.
fn apply(command: &Command) {
    let mut state = LimitState::default();
    for _ in 0..3 {
        let snapshot = encoding::encode(&state).expect("a state can be encoded");
        let mut restored: LimitState = encoding::decode(&snapshot).expect("a snapshot is readable");
        assert_eq!(
            state.apply(command.clone()).1,
            restored.apply(command.clone()).1
        );
    }
}

/// Returns a value of each kind.
pub fn seeds() -> [Vec<u8>; 5] {
    const QUOTA: &str =
        "10/s burst 20, 5/15min sliding-log, 9/h sliding-window, 3/2d queue 7, dry-run";
    let operation = Operation::Reserve {
        units: 2,
        within: Duration::MAX,
    };
    let request =
        Request::new("key", QUOTA.parse().expect("a quota"), operation).expect("a request");
    let (time, _) = LimitState::default().apply((None, None));
    let command = encoding::encode(&(Some(time), Some(request))).expect("a command");
    [
        QUOTA.into(),
        "250m".into(),
        "10.0.0.0/8, [::1]:80".into(),
        "0005TBS4Q4ZR1".into(),
        command.into(),
    ]
}
