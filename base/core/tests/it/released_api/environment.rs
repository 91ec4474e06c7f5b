//! Storage, transport and clock as a program of the first release implements and uses them.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use bytes::Bytes;
use futures::executor::block_on;
use synod_core::mem::{ManualClock, MemNetwork, MemStorage};
use synod_core::{
    Batch, Clock, Delivery, Envelope, Instant, Link, LogImage, LogLoad, LogLoaded, LogRecord,
    LogStorage, NodeId, Restored, Storage, StorageError, Transport, TransportError,
};

/// A storage with the methods that the trait had.
#[derive(Default)]
struct OwnStorage(Mutex<LogImage>);

#[async_trait]
impl Storage for OwnStorage {
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Restored = Restored;

    async fn restore(&self) -> Result<Restored, StorageError> {
        Ok(self.0.lock().unwrap().restored(1 << 10))
    }

    async fn write(&self, records: Batch<LogRecord>) -> Result<(), StorageError> {
        let mut image = self.0.lock().unwrap();
        for record in records {
            let applied = image.apply(record);
            applied.map_err(|error| StorageError::Failed(error.to_string()))?;
        }
        Ok(())
    }

    async fn load(&self, load: LogLoad) -> Result<Option<LogLoaded>, StorageError> {
        Ok(self.0.lock().unwrap().load(&load))
    }
}

async fn state_after_a_write(storage: &impl LogStorage) -> Option<Bytes> {
    let write = Batch::from(LogRecord::State("state".into()));
    storage.write(write).await.unwrap();
    storage.restore().await.unwrap().state
}

#[test]
fn storages_keep_what_is_written() {
    let own = Arc::new(OwnStorage::default());
    assert_eq!(block_on(state_after_a_write(&own)), Some("state".into()));
    let mem = MemStorage::new();
    assert_eq!(block_on(state_after_a_write(&mem)), Some("state".into()));
    assert_eq!(mem.image().state(), Some(&"state".into()));
    let full = StorageError::Full {
        place: "disk".into(),
    };
    mem.fail_next_write(0, full.clone());
    let write = Batch::from(LogRecord::State("lost".into()));
    assert_eq!(block_on(mem.write(write)), Err(full));
}

/// A transport with the methods that the trait had: it sends to itself.
#[derive(Default)]
struct Loopback(Mutex<Vec<Envelope<Bytes>>>);

#[async_trait]
impl Transport<Bytes> for Loopback {
    async fn send(&self, batch: &mut Vec<Envelope<Bytes>>) {
        self.0.lock().unwrap().append(batch);
    }

    async fn recv(&self, into: &mut Vec<Delivery<Bytes>>) -> Result<(), TransportError> {
        let mut sent = self.0.lock().unwrap();
        if sent.is_empty() {
            return Err(TransportError("nothing was sent".into()));
        }
        into.extend(sent.drain(..).map(Delivery::Message));
        Ok(())
    }
}

#[test]
fn transports_deliver_links_and_messages() {
    let network: MemNetwork<Bytes> = MemNetwork::new(8);
    let (one, two) = (network.join(NodeId(1)), network.join(NodeId(2)));
    let mut received = Vec::new();
    block_on(one.recv(&mut received)).unwrap();
    let [Delivery::Link(NodeId(2), Link::Up(link))] = received[..] else {
        panic!("{received:?}");
    };
    let envelope = Envelope {
        from: NodeId(1),
        to: NodeId(2),
        link,
        message: Bytes::from("hello"),
    };
    let own: Box<dyn Transport<Bytes>> = Box::new(Loopback::default());
    for (from, to) in [(&one as &dyn Transport<Bytes>, &two as _), (&*own, &*own)] {
        let (from, to): (&dyn Transport<Bytes>, &dyn Transport<Bytes>) = (from, to);
        block_on(from.send(&mut vec![envelope.clone()]));
        let mut received = Vec::new();
        while !received.contains(&Delivery::Message(envelope.clone())) {
            block_on(to.recv(&mut received)).unwrap();
        }
    }
    let ended = block_on(own.recv(&mut Vec::new()));
    let ended = ended.unwrap_err().to_string();
    assert_eq!(ended, "the transport has ended: nothing was sent");
}

/// A clock that stands still.
struct Stopped;

#[async_trait]
impl Clock for Stopped {
    fn now(&self) -> Instant {
        Instant::from_millis(5)
    }

    async fn sleep_until(&self, _: Instant) {}
}

#[test]
fn clocks_tell_the_time() {
    let manual = ManualClock::new();
    manual.advance_to(Instant::from_millis(5));
    for clock in [&manual as &dyn Clock, &Stopped] {
        assert_eq!(clock.now(), Instant::from_millis(5));
        block_on(clock.sleep_until(Instant::from_millis(5)));
    }
}
