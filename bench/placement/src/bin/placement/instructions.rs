//! Counts the instructions of a look-up, which other load does not change. The program starts itself
//! under callgrind, which writes a file after each call of [`Case::run`].

use std::io::ErrorKind;
use std::process::Command;
use std::{env, fs};

use synod_bench::{Bench, Metric, Result, ensure};

use crate::cases::Case;

pub(crate) fn count(bench: &Bench, cases: &[Case]) -> Result {
    let directory = tempfile::tempdir()?;
    let status = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--callgrind-out-file=counts"])
        // The optimiser and the kind of mangling may add to the name.
        .arg("--dump-after=*cases::Case*::run*")
        .arg(env::current_exe()?)
        .arg("--under-callgrind")
        .current_dir(&directory)
        .status();
    if matches!(&status, Err(error) if error.kind() == ErrorKind::NotFound) {
        bench.leave_out("the counts of instructions", "install valgrind");
        return Ok(());
    }
    ensure!(status?.success(), "valgrind has failed");

    let table = bench.table("instructions", "The instructions of a look-up");
    for (number, case) in (2..).zip(cases) {
        let counts = fs::read_to_string(directory.path().join(format!("counts.{number}")))?;
        let total = counts.lines().find_map(|it| it.strip_prefix("totals: "));
        let total: f64 = total.ok_or("callgrind has written no total")?.parse()?;
        let figure = (Metric::lower("instructions"), total / case.calls as f64);
        table.record(case.name, case.subject, [figure]);
    }
    Ok(())
}

/// Runs under callgrind. The first file has all that the program has done before.
pub(crate) fn run_each(cases: &[Case]) {
    cases[0].run(0);
    for case in cases {
        case.run(1);
    }
}
