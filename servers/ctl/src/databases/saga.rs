//! `saga`: the stuck sagas. No command needs the definitions of the application.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use synod_commit::TokioClock;
use synod_commit::saga::{self, Instance, Resolution, Status};
use synod_postgres::saga::{PostgresSagas, SagaTable};

use super::server::Options;
use super::{Bulk, failed, usage};
use crate::errors::Failure;
use crate::output::print_line;
use crate::text::{or_dash, quote};

#[derive(Args, Debug)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    action: Option<Action>,
    /// Limit a list or --parked to the sagas whose name or reason has this text
    #[arg(long, global = true, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    matching: Option<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List the sagas that are parked, or that no runner takes (the default)
    Stuck,
    /// List the sagas that have not ended
    List,
    /// Print the input of a saga, the results of its steps, and the notes of operators
    Show { id: String },
    /// Repeat the due calls now, with all their attempts
    Retry(Selection),
    /// Answer a due call by hand, after you have checked its participant
    Resolve {
        /// The step whose call is due
        #[arg(long, value_name = "NAME")]
        step: String,
        /// The state of the step at its participant
        #[arg(long = "as", value_name = "STATE")]
        state: State,
        /// The result of a step that is done, which later steps read: JSON if it is typed, or ''
        #[arg(long, required_if_eq("state", "done"))]
        result: Option<String>,
        #[command(flatten)]
        selection: Selection,
    },
    /// Compensate sagas that have not passed their pivot
    Abort {
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// Who does this and why; the sagas keep it
        #[arg(long)]
        note: String,
    },
}

#[derive(Args, Debug)]
struct Selection {
    #[arg(
        value_name = "ID",
        required_unless_present = "parked",
        conflicts_with = "parked"
    )]
    ids: Vec<String>,
    /// All parked sagas
    #[arg(long)]
    parked: bool,
    /// Who does this and why; the sagas keep it
    #[arg(long)]
    note: String,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum State {
    Done,
    Refused,
    Compensated,
    Confirmed,
}

pub(super) async fn run(program: &str, arguments: Arguments) -> Result<(), Failure> {
    let options = &arguments.options;
    let table = SagaTable::new(options.table.as_deref().unwrap_or("synod_sagas")).map_err(usage)?;
    let store = PostgresSagas::new(options.database(program)?.connector()?).table(&table);
    let (sagas, _no_runner) = saga::open(store, TokioClock::new(), []).map_err(failed)?;
    // Ids and ages would match a number by chance.
    let describe = |saga: &Instance| format!("{}: {}", saga.plan().name(), saga.reason());
    let matches = |saga: &Status| {
        let line = saga.instance.as_ref().map(describe).unwrap_or_default();
        arguments.matching.iter().all(|text| line.contains(text))
    };
    let mut bulk = Bulk::default();
    match arguments.action.unwrap_or(Action::Stuck) {
        Action::Stuck => list(async |after| sagas.stuck(after).await, matches).await,
        Action::List => list(async |after| sagas.list(after).await, matches).await,
        Action::Show { id } => show(sagas.status(&id).await.map_err(failed)?),
        Action::Retry(selection) => {
            let note = &selection.note;
            if selection.parked {
                bulk.extend(sagas.retry_parked(matches, note).await.map_err(failed)?);
            }
            for id in &selection.ids {
                bulk.add(id, sagas.retry(id, note).await);
            }
            bulk.finish("retried")
        }
        Action::Resolve {
            step,
            state,
            result,
            selection,
        } => {
            let resolution = match state {
                State::Done => Resolution::Done(result.unwrap_or_default().into()),
                _ if result.is_some() => return Err(usage("--result needs --as done")),
                State::Refused => Resolution::Refused,
                State::Compensated => Resolution::Compensated,
                State::Confirmed => Resolution::Confirmed,
            };
            let note = &selection.note;
            for id in &selection.ids {
                bulk.add(id, sagas.resolve(id, &step, resolution.clone(), note).await);
            }
            if selection.parked {
                let results = sagas.resolve_parked(matches, &step, resolution, note);
                bulk.extend(results.await.map_err(failed)?);
            }
            bulk.finish("resolved")
        }
        Action::Abort { ids, note } => {
            for id in ids {
                bulk.add(&id, sagas.abort(&id, &note).await);
            }
            bulk.finish("aborted")
        }
    }
}

async fn list(
    page: impl AsyncFn(Option<&str>) -> Result<Vec<Status>, saga::Error>,
    matches: impl Fn(&Status) -> bool,
) -> Result<(), Failure> {
    let mut after = None;
    loop {
        let mut sagas = page(after.as_deref()).await.map_err(failed)?;
        for saga in sagas.iter().filter(|saga| matches(saga)) {
            print_line(&saga.to_string());
        }
        let Some(last) = sagas.pop() else {
            return Ok(());
        };
        after = Some(last.id);
    }
}

fn show(status: Status) -> Result<(), Failure> {
    print_line(&status.to_string());
    let saga = status.instance.map_err(failed)?;
    print_line(&format!("input: {}", quote(saga.input(), None)));
    for (step, _) in saga.plan().steps() {
        let result = saga.result(step).map(|result| quote(result, None));
        print_line(&format!("result of {step}: {}", or_dash(result)));
    }
    for it in saga.interventions() {
        print_line(&format!("after {:.1?}: {}: {}", it.age, it.change, it.note));
    }
    Ok(())
}
