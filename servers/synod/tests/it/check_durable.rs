//! `synod::test::check_durable` finds planted mistakes, and passes correct databases.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read};
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use synod::bytes::Bytes;
use synod::durable::{Durable, Export, Result};
use synod::test::check_durable;
use synod::{Api, Context};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Habit {
    Correct,
    /// This is allowed, too.
    LosesCommitsAtClose,
    ForgetsTable,
    CountsInMemory,
    KeepsDeletedRecords,
    CommitsAtDrop,
    MergesSnapshot,
    FreezesLate,
    ResumesRestore,
    RestoresInPlace,
    FailsQueries,
}

#[derive(Clone, Default)]
struct Data {
    /// The even keys are one table, and the odd keys another.
    rows: BTreeMap<u64, u64>,
    records: BTreeMap<Vec<u8>, Vec<u8>>,
}

type File = Arc<Mutex<Data>>;

struct Database {
    habit: Habit,
    file: File,
    transaction: Option<Data>,
    is_restoring: bool,
    commands: u64,
}

impl Api for Database {
    type Command = u64;
    type Response = u64;
    type Query = ();
    type Answer = BTreeMap<u64, u64>;
}

impl Durable for Database {
    fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        Ok(Vec::from_iter(self.file.lock().unwrap().records.clone()))
    }

    fn begin(&mut self) -> Result<()> {
        assert!(self.transaction.is_none());
        self.transaction = Some(self.file.lock().unwrap().clone());
        Ok(())
    }

    fn apply(&mut self, key: u64, _: &mut Context<Self>) -> Result<u64> {
        let rows = &mut self.transaction.as_mut().unwrap().rows;
        *rows.entry(key).or_default() += 1;
        self.commands += u64::from(self.habit == Habit::CountsInMemory);
        Ok(self.commands)
    }

    fn commit(&mut self, records: &[(Vec<u8>, Option<Bytes>)]) -> Result<()> {
        let mut data = self.transaction.take().unwrap();
        for (key, value) in records {
            match value {
                Some(value) => data.records.insert(key.clone(), value.to_vec()),
                None if self.habit == Habit::KeepsDeletedRecords => None,
                None => data.records.remove(key),
            };
        }
        *self.file.lock().unwrap() = data;
        Ok(())
    }

    fn query(&self, (): &()) -> Result<Self::Answer> {
        assert!(self.transaction.is_none());
        if self.habit == Habit::FailsQueries {
            return Err("no such table".into());
        }
        Ok(self.file.lock().unwrap().rows.clone())
    }

    fn snapshot(&self) -> Result<Export> {
        let (habit, file) = (self.habit, self.file.clone());
        let mut rows = file.lock().unwrap().rows.clone();
        Ok(Box::new(move |out| {
            match habit {
                Habit::ForgetsTable => rows.retain(|key, _| key % 2 == 0),
                Habit::FreezesLate => rows = file.lock().unwrap().rows.clone(),
                _ => {}
            }
            Ok((rows.iter()).try_for_each(|(key, count)| writeln!(out, "{key} {count}"))?)
        }))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<()> {
        let rows = &mut self.transaction.as_mut().unwrap().rows;
        match self.habit {
            Habit::MergesSnapshot => {}
            Habit::ResumesRestore if self.is_restoring => {}
            _ => rows.clear(),
        }
        if self.habit == Habit::RestoresInPlace {
            self.file.lock().unwrap().rows.clear();
        }
        self.is_restoring = true;
        for line in BufReader::new(snapshot).lines() {
            let line = line?;
            let (key, count) = line.split_once(' ').unwrap();
            rows.insert(key.parse()?, count.parse()?);
        }
        self.is_restoring = false;
        Ok(())
    }

    fn digest(&self) -> Result<Export> {
        self.snapshot()
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        match (self.habit, self.transaction.take()) {
            (Habit::CommitsAtDrop, Some(data)) => *self.file.lock().unwrap() = data,
            (Habit::LosesCommitsAtClose, _) => *self.file.lock().unwrap() = Data::default(),
            _ => {}
        }
    }
}

fn check(habit: Habit) {
    let files = Mutex::<BTreeMap<PathBuf, File>>::default();
    let open = |path: &Path| {
        Ok(Database {
            habit,
            file: Arc::clone(files.lock().unwrap().entry(path.into()).or_default()),
            transaction: None,
            is_restoring: false,
            commands: 0,
        })
    };
    check_durable(0, open, |rng| rng.below(30), |_| ());
}

#[test]
fn correct_databases_pass() {
    check(Habit::Correct);
    check(Habit::LosesCommitsAtClose);
}

#[test]
fn each_planted_mistake_is_found_in_a_few_steps() {
    for (habit, text) in [
        // The digests agree, so only a query shows it.
        (Habit::ForgetsTable, "must cover all tables"),
        (Habit::CountsInMemory, "must store the whole state"),
        (Habit::KeepsDeletedRecords, "has set a record to None"),
        (Habit::CommitsAtDrop, "a drop must roll back"),
        (Habit::MergesSnapshot, "`restore` must replace all data"),
        (Habit::FreezesLate, "`snapshot` must freeze the data"),
        (Habit::ResumesRestore, "an earlier call in its transaction"),
        (Habit::RestoresInPlace, "the old data must stay"),
        (Habit::FailsQueries, "no such table"),
    ] {
        let panic = catch_unwind(|| check(habit)).expect_err(text);
        let report = panic.downcast_ref::<String>().unwrap();
        assert!(
            report.contains(text) && !report.contains("   4. "),
            "{habit:?}: {report}"
        );
    }
}
