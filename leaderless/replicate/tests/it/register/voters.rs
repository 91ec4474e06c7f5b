//! The founding, and older copies of storages.

use synod_replicate::register::Bug;

use super::*;
use crate::voter_suite::{self as suite, FIRST, Voters};

impl From<suite::Settings> for Settings {
    fn from(settings: suite::Settings) -> Self {
        let mut config = Config::default();
        config.has_markers = !settings.is_silent;
        config.planted = settings.has_bug.then_some(Bug::MarkerNotRenewed);
        let quorums = ReadWriteQuorums::majority(suite::VOTERS).unwrap();
        Self { quorums, config }
    }
}

impl Voters for Settings {
    const RECORDING: &str = "abd.txt";

    /// A register has no conditional write, so later clients only read.
    fn offer(value: &'static str) -> Command {
        if value == FIRST { write(value) } else { read() }
    }

    fn outcome(_: &Abd, events: &[Event]) -> Option<Bytes> {
        events.iter().find_map(|event| match event {
            Event::Done(_, Ok(value)) => Some(value.clone().unwrap_or_default()),
            Event::Done(..) | Event::Stopped(_) => None,
        })
    }

    fn withdraws(event: &Event) -> bool {
        matches!(event, Event::Stopped(_))
    }

    fn is_introduction(message: &Message) -> bool {
        format!("{message:?}").contains("Introduction {")
    }
}

suite::tests!(Settings);

#[test]
fn a_copy_ends_its_open_operations_and_stops_at_each_start() {
    let (mut cluster, copy) = suite::agreed_without_3::<Settings>(suite::Settings::default());
    suite::replace_disk(&mut cluster, 2, copy);
    cluster.crash(1);
    start(&mut cluster, &[2, 3]);
    lose_stores(&mut cluster);
    let written = call(&mut cluster, 2, write("b")).unwrap();
    cluster.settle();
    cluster.crash(3);
    let asked = call(&mut cluster, 2, read()).unwrap();
    start(&mut cluster, &[1]);
    let events = [
        Event::Done(written, Err(Error::Unknown)),
        Event::Done(asked, Err(Error::OlderCopy)),
        Event::Stopped(Error::OlderCopy),
    ];
    assert_eq!(cluster.node(2).events, events);

    cluster.crash(1);
    start(&mut cluster, &[2]);
    assert_eq!(cluster.node(2).events, events[2..]);
    assert_eq!(refusal(&mut cluster, 2, read()), Error::OlderCopy);
}
