//! The atomic register: exhaustive exploration, and campaigns in the simulator.

mod exploration;
mod simulation;

use bytes::Bytes;
use synod_core::{Decode, Encode};
use synod_replicate::register::Command;
use synod_sim::linear::{Effect, Model, RegisterOp};

type Op = RegisterOp<u64, u64>;

fn command(op: &Op) -> Command {
    match op {
        Op::Read { key } => Command::Read(key.to_bytes()),
        Op::Write { key, value } => Command::Write(key.to_bytes(), padded(*value)),
        Op::Cas { .. } => unreachable!("no client asks for it"),
    }
}

/// Returns the bytes of a number. Every third value is so long that it needs the window.
fn padded(number: u64) -> Bytes {
    let mut value = number.to_bytes().to_vec();
    if number.is_multiple_of(3) {
        value.resize(8_200 + (number % 100) as usize, 0);
    }
    value.into()
}

/// Returns a value as a number, or 0 if there is none.
fn number(value: Option<Bytes>) -> u64 {
    value.map_or(0, |mut value| u64::decode(&mut value).unwrap())
}

/// The specification: registers of numbers, which answer each operation with the value after it.
struct Numbers;

impl Model for Numbers {
    type Op = Op;
    type Ret = u64;
    type Key = u64;
    type State = u64;

    fn key(&self, (Op::Read { key } | Op::Write { key, .. } | Op::Cas { key, .. }): &Op) -> u64 {
        *key
    }

    fn initial(&self, _: &u64) -> u64 {
        0
    }

    fn step(&self, state: &u64, op: &Op, ret: Option<&u64>) -> Option<u64> {
        let next = match op {
            Op::Write { value, .. } => value,
            Op::Read { .. } | Op::Cas { .. } => state,
        };
        ret.is_none_or(|ret| ret == next).then_some(*next)
    }

    fn effect(&self, op: &Op, ret: Option<&u64>) -> Effect<u64> {
        match (op, ret) {
            (Op::Read { .. }, Some(value)) => Effect::reads(*value),
            (Op::Read { .. }, None) => Effect::changes_nothing(),
            (Op::Write { value, .. }, _) if ret.is_none_or(|ret| ret == value) => {
                Effect::writes(*value)
            }
            (Op::Write { .. } | Op::Cas { .. }, _) => Effect::UNSPECIFIED,
        }
    }
}
