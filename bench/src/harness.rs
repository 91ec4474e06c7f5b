//! What a part measures with: its command line, interleaved passes, and the recording of figures.

use std::cell::{RefCell, RefMut};
use std::env;
use std::fmt::Display;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use clap::{Args, Parser};

use crate::data::{Conditions, Part, Report, Row, Table};
use crate::statistics::distinct;
use crate::{Metric, Result, Subject, ensure, text, write_page};

#[derive(Parser)]
struct CommandLine<O: Args> {
    /// Fewer passes and cases; explicit options still apply
    #[arg(long)]
    quick: bool,
    /// Passes over all subjects
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    passes: Option<u16>,
    /// Writes the results to FILE, and no page: `cargo compare` joins them
    #[arg(long, value_name = "FILE", hide = true)]
    json: Option<PathBuf>,
    /// `cargo bench` adds this.
    #[arg(long, hide = true)]
    bench: bool,
    #[command(flatten)]
    own: O,
}

/// A comparison without options of its own.
#[derive(Debug, Args)]
pub struct NoOptions {}

/// Runs the part `name` with the options of the command line, and saves its results even if it fails.
pub fn main<O: Args>(name: &str, measure: impl FnOnce(&Bench, O) -> Result) -> ExitCode {
    let line = CommandLine::<O>::parse();
    let options = env::args().skip(1);
    let options = options.filter(|word| word != "--bench" && !word.starts_with("--json="));
    let own_json = PathBuf::from(format!("target/compare/{name}.json"));
    let is_alone = line.json.is_none();
    let bench = Bench {
        is_quick: line.quick,
        passes: line.passes.map(usize::from),
        json: line.json.or_else(|| Some(own_json.clone())),
        part: RefCell::new(Part {
            name: name.into(),
            conditions: Conditions::now(options.collect()),
            ..Part::default()
        }),
    };

    // A file that cannot be written should be known before the measuring.
    if let Err(error) = bench.save().and_then(|()| measure(&bench, line.own)) {
        bench.fail(name, error);
    }

    let report = bench.report();
    let mut saved = bench.save();
    if is_alone {
        report.parts[0].flaw().inspect(|flaw| eprintln!("{flaw}"));
        saved = saved.and_then(|()| write_page(&report, &own_json));
    }
    let failure = report.parts[0].failure.clone();
    exit_code(failure.map_or(saved, |text| Err(text.into())))
}

/// Prints the error of a program, if it has one.
pub fn exit_code(result: Result) -> ExitCode {
    let result = result.inspect_err(|error| eprintln!("error: {error}"));
    result.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Returns the directory of this program, for data. The temporary one is often in memory, where a sync is free.
pub fn directory() -> PathBuf {
    env::current_exe().unwrap_or_default().with_file_name("")
}

/// A running part.
#[derive(Debug, Default)]
pub struct Bench {
    is_quick: bool,
    passes: Option<usize>,
    json: Option<PathBuf>,
    part: RefCell<Part>,
}

impl Bench {
    /// Returns `full`, or `quick` with `--quick`.
    pub fn pick<T>(&self, full: T, quick: T) -> T {
        if self.is_quick { quick } else { full }
    }

    /// Returns the number of passes: that of `--passes`, or one of the two.
    pub fn passes(&self, full: usize, quick: usize) -> usize {
        self.passes.unwrap_or_else(|| self.pick(full, quick))
    }

    /// Reports that `what` cannot run on this machine, and the remedy, such as "install etcd".
    pub fn leave_out(&self, what: impl Display, remedy: impl Display) {
        let line = format!("{what}: {remedy}");
        let left_out = &mut self.part.borrow_mut().left_out;
        if !left_out.contains(&line) {
            eprintln!("left out {line}");
            left_out.push(line);
        }
    }

    /// Reports the failure of a subject. The part may go on with the others, and fails at its end.
    pub fn fail(&self, name: &str, error: impl Display) {
        *self.part.borrow_mut().failure.get_or_insert_default() += &format!("`{name}`: {error}. ");
    }

    /// Returns whether a subject has failed.
    pub fn has_failed(&self, name: &str) -> bool {
        let failure = self.part.borrow().failure.clone();
        failure.is_some_and(|text| text.contains(&format!("`{name}`: ")))
    }

    /// Begins a table. It is printed and saved when it is dropped.
    pub fn table(&self, id: impl Display, title: impl Display) -> Recorder<'_> {
        let table = RefCell::new(Table {
            id: id.to_string(),
            title: title.to_string(),
            ..Table::default()
        });
        Recorder { bench: self, table }
    }

    /// Returns the finished tables.
    pub fn report(&self) -> Report {
        let parts = vec![self.part.borrow().clone()];
        Report { parts }
    }

    fn save(&self) -> Result {
        self.json
            .iter()
            .try_for_each(|path| self.report().write(path))
    }
}

/// A table that is being measured.
#[derive(Debug)]
pub struct Recorder<'a> {
    bench: &'a Bench,
    table: RefCell<Table>,
}

impl Recorder<'_> {
    /// Sets the sentences below the title.
    pub fn note(self, note: impl Display) -> Self {
        self.table.borrow_mut().note = note.to_string();
        self
    }

    /// Plots latency against throughput, with a line for each subject through its cases.
    pub fn curve(self, throughput: Metric, latency: Metric) -> Self {
        self.table.borrow_mut().curve = Some([throughput, latency]);
        self
    }

    /// Returns a turn for each subject in each pass.
    ///
    /// The subjects alternate, so a change in the speed of the machine affects all. Each pass begins with another one.
    pub fn turns(
        &self,
        case: impl Display,
        subjects: impl IntoIterator<Item = impl Into<Subject>>,
        passes: usize,
    ) -> Box<dyn Iterator<Item = Turn<'_>> + '_> {
        let rows = Vec::from_iter(subjects.into_iter().map(|it| self.row(&case, it.into())));
        assert_eq!(rows, distinct(rows.clone()), "two subjects share a name");
        let what = format!("{}, {case}", self.table.borrow().id);

        Box::new((0..passes * rows.len()).map(move |turn| {
            let pass = turn / rows.len();
            let index = (turn + pass) % rows.len();
            progress(&format!("pass {} of {passes}: {what}", pass + 1));
            Turn {
                index,
                pass,
                table: &self.table,
                row: rows[index],
            }
        }))
    }

    /// Records figures that need no turns, such as counts. A second call adds a pass, or further metrics.
    pub fn record(
        &self,
        case: impl Display,
        subject: impl Into<Subject>,
        figures: impl IntoIterator<Item = (Metric, f64)>,
    ) {
        let row = self.row(&case, subject.into());
        add(&mut self.table.borrow_mut().rows[row], figures);
    }

    /// Records the counts of a program beside this one, whose counting allocator would distort times.
    /// It prints lines of a case, a subject, a metric and a value, with tabs between them.
    pub fn count(&self, program: &str, arguments: &[&str]) -> Result {
        let mut command = Command::new(directory().join(program));
        let output = command.args(arguments).stderr(io::stderr()).output();
        let output = output.map_err(|error| format!("cannot start {program}: {error}"))?;
        ensure!(output.status.success(), "{program}: {}", output.status);

        for line in String::from_utf8(output.stdout)?.leak().lines() {
            let [case, subject, metric, value] = Vec::from_iter(line.split('\t'))[..].try_into()?;
            self.record(case, subject, [(Metric::lower(metric), value.parse()?)]);
        }
        Ok(())
    }

    /// Returns the position of a row, which it adds if needed.
    fn row(&self, case: &dyn Display, subject: Subject) -> usize {
        let (case, rows) = (case.to_string(), &mut self.table.borrow_mut().rows);
        let is_it = |row: &Row| row.case == case && row.subject.name == subject.name;
        rows.iter().position(is_it).unwrap_or_else(|| {
            rows.push(Row {
                case,
                subject,
                ..Row::default()
            });
            rows.len() - 1
        })
    }
}

impl Drop for Recorder<'_> {
    fn drop(&mut self) {
        let mut table = self.table.take();
        table.rows.retain(|row| !row.figures.is_empty());
        let cases = distinct(table.rows.iter().map(|row| row.case.clone()));
        let position = |row: &Row| cases.iter().position(|case| *case == row.case);
        table.rows.sort_by_key(position);

        progress("");
        if !table.rows.is_empty() {
            let heading = format!("{}\n{}", table.title, table.note);
            println!("\n{}\n\n{}", heading.trim_end(), text::Grid::of(&table));
            self.bench.part.borrow_mut().tables.push(table);
            // This keeps the table if the process is killed. The last save reports errors.
            let _ = self.bench.save();
        }
    }
}

/// One pass of one subject.
#[derive(Debug)]
pub struct Turn<'a> {
    /// The position of the subject among those of its case.
    pub index: usize,
    /// The number of the pass, from 0.
    pub pass: usize,
    table: &'a RefCell<Table>,
    row: usize,
}

impl Turn<'_> {
    /// Records the figures of this pass. Ratios are taken of the first. NaN stands for "no value".
    pub fn record(&self, figures: impl IntoIterator<Item = (Metric, f64)>) {
        add(&mut self.row(), figures);
    }

    /// Records milliseconds since a fault, with the requests a second at each. The report shows the last pass.
    pub fn timeline(&self, points: impl IntoIterator<Item = (f64, f64)>) {
        self.row().timeline = Vec::from_iter(points);
    }

    fn row(&self) -> RefMut<'_, Row> {
        RefMut::map(self.table.borrow_mut(), |table| &mut table.rows[self.row])
    }
}

fn add(row: &mut Row, figures: impl IntoIterator<Item = (Metric, f64)>) {
    for (metric, value) in figures {
        // Further digits are noise, and would double the size of the file.
        let rounded = format!("{value:.5e}").parse().ok();
        let value = rounded.filter(|_| value.is_finite());
        match row.figures.iter_mut().find(|(known, _)| *known == metric) {
            Some((_, values)) => values.extend(value),
            None => row.figures.push((metric, Vec::from_iter(value))),
        }
    }
}

/// Shows a line that overwrites itself, on a terminal only.
fn progress(what: &str) {
    if io::stderr().is_terminal() {
        eprint!("\x1b[K{what:.78}\r");
    }
}
