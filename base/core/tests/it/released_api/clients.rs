//! State machines, sessions and the client, under their released names.

use bytes::Bytes;
use synod_core::{
    Admission, Chunks, Client, ClientAnswer, ClientCall, ClientConfig, ClientConfigError,
    ClientError, ClientFull, ClientId, ClientOutput, ClientRequest, ClientResponse, Decode, Encode,
    Instant, LogIndex, MachineError, NodeId, Planted, ReadLevel, RequestId, SessionCommand,
    SessionLimits, SessionResponse, SessionTable, SessionToken, Sessions, StateMachine,
};

/// A counter with the methods that the trait had.
#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, _: LogIndex, command: &Bytes) -> Bytes {
        self.0 += command.len() as u64;
        self.0.to_bytes()
    }

    fn query(&self, _: &Bytes) -> Bytes {
        self.0.to_bytes()
    }

    fn snapshot(&self) -> Result<Chunks, MachineError> {
        Ok(Chunks::from(self.0.to_bytes()))
    }

    fn restore(&mut self, snapshot: Chunks) -> Result<(), MachineError> {
        let bytes = snapshot.collect_bytes()?;
        self.0 = u64::decode_all(bytes).map_err(|error| MachineError::new(error.to_string()))?;
        Ok(())
    }
}

fn respond(service: &mut Sessions<Counter>, index: u64, call: ClientCall) -> ClientAnswer {
    let index = LogIndex(index);
    match call {
        ClientCall::Read { query, .. } => ClientAnswer::Read {
            index,
            response: service.query(&query),
        },
        call => {
            let command: SessionCommand = call.into_command(0).unwrap();
            let response = service.apply(index, &command.to_bytes());
            ClientAnswer::Applied { index, response }
        }
    }
}

#[test]
fn a_client_of_the_first_release_is_served() {
    let now = Instant::START;
    let deadline = Instant::from_millis(1_000);
    let mut client = Client::new(ClientConfig::new(vec![NodeId(1)], 7)).unwrap();
    let mut service = Sessions::new(Counter::default(), SessionLimits::default());
    let command: RequestId = client.submit(now, "abc".into(), deadline).unwrap();
    let level = ReadLevel::Session(SessionToken::default());
    let read = client.read(now, Bytes::new(), level, deadline).unwrap();

    let (mut done, mut index) = (Vec::new(), 0);
    while let Some(output) = client.poll() {
        match output {
            ClientOutput::Send { to, request } => {
                let ClientRequest { id, attempt, call } = request;
                index += 1;
                let response = ClientResponse {
                    id,
                    attempt,
                    leader: Some(to),
                    answer: respond(&mut service, index, call),
                };
                client.answer(now, to, response);
            }
            ClientOutput::Done { id, .. } => done.push(id),
            ClientOutput::Failed { id, error } => panic!("{id}: {error}"),
        }
    }
    done.sort_unstable();
    assert_eq!(done, [command, read]);
    assert_eq!(service.inner().0, 3);
    assert_eq!(service.table().len(), 1);
    assert_eq!(
        (client.leader(), client.outstanding()),
        (Some(NodeId(1)), 0)
    );
}

#[test]
fn a_client_names_its_errors() {
    let config = ClientConfig::new(Vec::new(), 1);
    assert_eq!(Client::new(config).unwrap_err(), ClientConfigError::NoNodes);
    let config = ClientConfig {
        capacity: 1,
        ..ClientConfig::new(vec![NodeId(1)], 1)
    };
    let mut client = Client::new(config).unwrap();
    let deadline = Instant::from_millis(10);
    let id = client.submit(Instant::START, "a".into(), deadline).unwrap();
    let ClientFull { payload, limit } = client
        .submit(Instant::START, "b".into(), deadline)
        .unwrap_err();
    assert_eq!((payload, limit), ("b".into(), 1));
    client.tick(deadline);
    let error = ClientError::TimedOut;
    let outputs: Vec<_> = core::iter::from_fn(|| client.poll()).collect();
    assert!(outputs.contains(&ClientOutput::Failed { id, error }));
}

#[test]
fn a_session_table_admits_each_command_once() {
    let mut table = SessionTable::new(SessionLimits::default());
    let open = SessionCommand::Open { nonce: 5, time: 0 };
    let Admission::Answer(SessionResponse::Opened(client)) = table.admit(LogIndex(1), open) else {
        panic!("a session opens");
    };
    assert_eq!(client, ClientId(LogIndex(1)));
    let command = SessionCommand::Command {
        client,
        seq: 0,
        below: 0,
        time: 0,
        command: "a".into(),
    };
    let Admission::Apply { seq, .. } = table.admit(LogIndex(2), command.clone()) else {
        panic!("the first time, it is applied");
    };
    table.done(client, seq, "answer".into());
    let again = table.admit(LogIndex(3), command);
    let answer = SessionResponse::Done("answer".into());
    assert_eq!(again, Admission::Answer(answer));
    let plain = table.admit(LogIndex(4), SessionCommand::Plain("b".into()));
    assert_eq!(plain, Admission::ApplyPlain("b".into()));
}

#[test]
fn a_planted_bug_forgets_sessions() {
    let mut service = Sessions::new(Counter::default(), SessionLimits::default());
    let open = SessionCommand::Open { nonce: 5, time: 0 };
    service.apply(LogIndex(1), &open.to_bytes());
    service.plant(Planted::ForgetSessions);
    let snapshot = service.snapshot().unwrap();
    service.restore(snapshot).unwrap();
    assert!(service.table().is_empty());
}
