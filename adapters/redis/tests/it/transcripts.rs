//! The schedules in the README.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{FutureExt as _, LocalBoxFuture};
use synod_lock::{BestEffort, Error, Fence, Held, HighWater, TokioClock};
use synod_redis::{CommandError, LockSettings, RedLock};

use crate::process::Redis;
use crate::support::{Filtered, LONG, blocks, deploy, end_quarantine, patient, until};

pub(crate) async fn the_schedules_of_the_readme_happen() {
    let transcripts = blocks("transcript");
    assert_eq!(transcripts.len(), 5);
    for block in transcripts {
        replay(block.trim()).await;
    }
}

async fn replay(transcript: &str) {
    let mut servers = deploy::<5>().await;
    let (mut holders, mut resource) = (BTreeMap::new(), HighWater::default());
    for line in transcript.lines() {
        match Vec::from_iter(line.split(' '))[..] {
            [who, "acquires", "on", ref reached @ ..] => {
                let ttl = if transcript.contains(&format!("{who} pauses")) {
                    Duration::from_secs(1)
                } else {
                    LONG
                };
                let holder = Holder::acquire(&servers, reached, ttl, LONG).await;
                holders.insert(who, holder.expect(line));
            }
            [_, "fails", "on", ref reached @ ..] => assert!(
                Holder::acquire(&servers, reached, LONG, Duration::from_millis(300))
                    .await
                    .is_err(),
                "{line}"
            ),
            [who, "pauses", ..] => until(async || !holders[who].holds()).await,
            [who, "releases"] => {
                let Holder { held, renewals, .. } = holders.get_mut(who).unwrap();
                drive(renewals, held.take().unwrap().release())
                    .await
                    .unwrap();
            }
            [who, "writes:", expected] => {
                let write = resource.admit(&holders[who].fence);
                let result = write.map_or("refused", |()| "accepted");
                assert_eq!(result, expected, "{transcript}");
            }
            [one, "and", other, "both", ..] => assert!(
                holders[one].holds() && holders[other].holds(),
                "{transcript}"
            ),
            ["server", number, ref fault @ ..] => {
                let server = &mut servers[number.parse::<usize>().unwrap() - 1];
                inject(server, &fault.join(" ")).await;
            }
            _ => panic!("unknown step: {line}"),
        }
    }
}

async fn inject(redis: &mut Redis, fault: &str) {
    match fault {
        "expires the lease early" => redis.run("PEXPIRE synod:lock:job 0"),
        "restarts without its data" => redis.restart().await,
        "is taken out of quarantine" => end_quarantine(&redis.url()).await,
        "is an hour ahead" => {
            let (seconds, _): (u64, u64) = redis.query("TIME");
            redis.run(&format!(
                "HSET synod:server token {}",
                (seconds + 3600) * 1_000_000
            ));
        }
        _ => panic!("unknown fault: {fault}"),
    }
}

/// A client whose renewals run only during its own steps.
struct Holder {
    held: Option<Held<BestEffort>>,
    fence: Fence<BestEffort>,
    renewals: LocalBoxFuture<'static, ()>,
}

impl Holder {
    async fn acquire(
        servers: &[Redis],
        reached: &[&str],
        ttl: Duration,
        wait: Duration,
    ) -> Result<Self, Error> {
        let links = (1_u8..).zip(servers).map(|(number, redis)| {
            let is_up = reached.contains(&&*number.to_string());
            let cut = || CommandError::NotSent("the link is cut".into());
            Filtered::new(redis, move |_| if is_up { Ok(()) } else { Err(cut()) })
        });
        let backend = RedLock::new(links)
            .unwrap()
            .with(LockSettings::default().max_ttl(LONG))
            .unwrap();
        let (locks, renewals) = synod_lock::open_with(backend, TokioClock::new(), patient())?;
        let mut renewals = renewals.run().boxed_local();
        match drive(&mut renewals, locks.acquire("job", ttl).within(wait)).await {
            Ok(held) => Ok(Self {
                fence: held.fence().clone(),
                held: Some(held),
                renewals,
            }),
            Err(error) => {
                let released = until(async || locks.status("job").await.unwrap().is_empty());
                drive(&mut renewals, released).await;
                Err(error)
            }
        }
    }

    fn holds(&self) -> bool {
        self.held
            .as_ref()
            .is_some_and(|held| held.remaining().is_ok())
    }
}

async fn drive<T>(
    renewals: &mut LocalBoxFuture<'static, ()>,
    step: impl IntoFuture<Output = T>,
) -> T {
    tokio::select! {
        () = renewals => unreachable!("the client is in use"),
        output = step => output,
    }
}
