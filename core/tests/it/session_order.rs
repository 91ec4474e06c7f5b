//! Replicas of different releases evict the same sessions and write the same snapshots.

use synod_core::{
    Admission, ClientId, Decode, Encode, LogIndex, Rng, SessionCommand, SessionLimits,
    SessionResponse, SessionTable,
};

fn draw(rng: &mut Rng, client: ClientId, index: u64) -> SessionCommand {
    let time = index + rng.below(5);
    match rng.below(50) {
        0 => SessionCommand::Limits(SessionLimits {
            sessions: 2 + rng.below(8) as u32,
            ttl_ms: 5 + rng.below(60),
            cached_bytes: 100 + rng.below(2000),
            ..SessionLimits::default()
        }),
        1 => SessionCommand::Close { client, time },
        2..10 => SessionCommand::Open {
            nonce: rng.below(12),
            time,
        },
        _ => SessionCommand::Command {
            client,
            seq: index / 8 + rng.below(6),
            below: index / 8 + rng.below(2),
            time,
            command: vec![7; rng.below(90) as usize].into(),
        },
    }
}

#[test]
fn responses_and_snapshots_are_those_of_the_first_release() {
    let mut table = SessionTable::new(SessionLimits::default());
    let (mut rng, mut clients) = (Rng::new(1), [ClientId(LogIndex(1)); 6]);
    let mut digest = 0_u64;
    for index in 1..20_000 {
        let client = &mut clients[rng.below(6) as usize];
        let response = match table.admit(LogIndex(index), draw(&mut rng, *client, index)) {
            Admission::Apply {
                client,
                seq,
                command,
            } => {
                table.done(client, seq, command.clone());
                SessionResponse::Done(command)
            }
            Admission::ApplyPlain(command) => SessionResponse::Plain(command),
            Admission::Answer(response) => response,
        };
        if let SessionResponse::Opened(opened) = response {
            *client = opened;
        }
        let snapshot = table.to_bytes();
        for byte in response.to_bytes().iter().chain(&snapshot) {
            digest = (digest ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
        assert_eq!(SessionTable::decode_all(snapshot).as_ref(), Ok(&table));
    }
    assert_eq!(digest, 0xf8c2_1ab1_e526_5cd5);
}
