//! The stored form of an instance.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::codec::formats::{decode_version, nanos};
use synod_core::codec::{Decode, DecodeError, Encode, encode_len};

use super::instance::{Attempts, CallState, Instance, Progress, Stage};
use super::plan::{Plan, PlannedStep, Role};
use super::policy::hash;
use super::step::Intervention;

const VERSION: u8 = 1;

impl Plan {
    /// Returns a hash of the plan and of the version of the stored form. A runner claims the sagas whose fingerprints it has.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let mut out = BytesMut::new();
        encode_plan(self, &mut out);
        hash(&out)
    }
}

fn encode_plan(plan: &Plan, out: &mut BytesMut) {
    VERSION.encode(out);
    plan.name().encode(out);
    encode_len(plan.groups().count(), out);
    plan.groups().for_each(|group| group.encode(out));
}

impl Encode for PlannedStep {
    fn encode(&self, out: &mut BytesMut) {
        self.name.encode(out);
        self.role.encode(out);
    }
}

impl Encode for Instance {
    fn encode(&self, out: &mut BytesMut) {
        encode_plan(&self.plan, out);
        self.id.encode(out);
        self.input.encode(out);
        self.steps
            .iter()
            .for_each(|step| ProgressFormat::encode(step, out));
        self.abort_reason.encode(out);
        self.interventions.encode(out);
    }
}

impl Decode for Instance {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let what = "saga";
        decode_version(input, what, VERSION)?;

        let invalid = |why| DecodeError::Invalid { what, why };
        let (name, groups) = <(String, Vec<Vec<(String, Role)>>)>::decode(input)?;
        let plan = Plan::new(&name, groups).map_err(|_| invalid("has an invalid plan"))?;
        let mut instance = Self::new(&plan, &String::decode(input)?, Bytes::decode(input)?)
            .map_err(|_| invalid("has an invalid id or input"))?;
        for step in &mut instance.steps {
            *step = ProgressFormat::decode(input)?;
        }
        instance.abort_reason = Decode::decode(input)?;
        instance.interventions = Decode::decode(input)?;
        Ok(instance)
    }
}

synod_core::codec! {
    struct Intervention { age as nanos, change, note };
    struct Progress as ProgressFormat {
        stage, result, attempts: Attempts { count, state, last_failure },
    };

    enum Role: "role of a step" { 0 => Compensable, 1 => Tcc, 2 => Pivot, 3 => Retriable };
    enum Stage: "stage of a step" { 0 => Untouched, 1 => MayHaveBegun, 2 => Done, 3 => Settled };
    enum CallState: "state of a call" { 0 => Ready, 1 => Open, 2 => NeedsBackoff, 3 => Refused };
}
