//! The lines of `tracing` and the series of `metrics` that one test causes.

use core::cell::{OnceCell, RefCell};
use core::fmt::{Debug, Write as _};
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Once};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, SharedString, Unit};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Metadata};

type OnLine = Box<dyn Fn(&str)>;

thread_local! {
    static CURRENT: RefCell<Weak<Capture>> = const { RefCell::new(Weak::new()) };
}

/// The reports of this thread. A line has the form `WARN synod::task message=failed task="a"`, and
/// a series the form `synod_task_up,task=a,name=b`.
#[derive(Default)]
#[allow(missing_debug_implementations, reason = "it has a closure")]
pub struct Capture {
    on_line: OnceCell<OnLine>,
    lines: RefCell<Vec<String>>,
    series: RefCell<BTreeMap<String, Arc<AtomicU64>>>,
}

impl Capture {
    /// Captures until the result is dropped.
    pub fn start() -> Rc<Self> {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| {
            metrics::set_global_recorder(Sink).expect("tests have no other recorder");
            tracing::subscriber::set_global_default(Sink).expect("tests have no other subscriber");
            IS_INSTALLED.store(true, SeqCst);
            tracing::callsite::rebuild_interest_cache();
        });
        let capture = Rc::default();
        CURRENT.set(Rc::downgrade(&capture));
        capture
    }

    /// Calls `hook` inside the subscriber, with each further line.
    pub fn on_line(&self, hook: impl Fn(&str) + 'static) {
        assert!(self.on_line.set(Box::new(hook)).is_ok(), "a second hook");
    }

    /// Returns the number of lines that contain `text`.
    pub fn count(&self, text: &str) -> usize {
        let lines = self.lines.borrow();
        lines.iter().filter(|line| line.contains(text)).count()
    }

    /// Asserts that lines contain these texts, in this order.
    #[track_caller]
    pub fn assert_lines(&self, texts: &[&str]) {
        let lines = self.lines.borrow();
        let mut rest = lines.iter();
        for text in texts {
            let is_found = rest.any(|line| line.contains(text));
            assert!(is_found, "{text}\nis not in\n{}", lines.join("\n"));
        }
    }

    /// Asserts that a task has reported a failure, and later its recovery.
    #[track_caller]
    pub fn assert_outage(&self, task: &str) {
        let line = |message| format!("message={message} task={task:?}");
        self.assert_lines(&[&line("failed"), &line("recovered")]);
    }

    /// Returns the names of all series.
    pub fn names(&self) -> Vec<String> {
        let name = |key: &String| key.split(',').take(1).collect();
        self.series.borrow().keys().map(name).collect()
    }

    /// Returns the first counter that begins with `start`, or the count of such a histogram.
    pub fn counter(&self, start: &str) -> u64 {
        let series = self.series.borrow();
        let found = series.iter().find(|(key, _)| key.starts_with(start));
        found.expect("the series is registered").1.load(SeqCst)
    }

    /// Returns the first gauge that begins with `start`.
    pub fn gauge(&self, start: &str) -> f64 {
        f64::from_bits(self.counter(start))
    }
}

static IS_INSTALLED: AtomicBool = AtomicBool::new(false);

/// The global subscriber and recorder. With a subscriber for each thread, `tracing` could cache for
/// all threads that a line is disabled, because another test has reached it first.
struct Sink;

fn current() -> Option<Rc<Capture>> {
    CURRENT.try_with(|weak| weak.borrow().upgrade()).ok()?
}

impl tracing::Subscriber for Sink {
    /// Keeps all threads from asking about a line, and caching a no, until this subscriber answers.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        (!IS_INSTALLED.load(SeqCst)).then_some(LevelFilter::OFF)
    }

    fn register_callsite(&self, _: &Metadata<'_>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("synod") && current().is_some()
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut line = format!("span {}", span.metadata().name());
        span.record(&mut fields(&mut line));
        let line = format!("{line} {:?}", span.metadata().level());
        current().inspect(|capture| capture.lines.borrow_mut().push(line));
        Id::from_u64(1)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = format!("{} {}", event.metadata().level(), event.metadata().target());
        event.record(&mut fields(&mut line));
        if let Some(capture) = current() {
            capture.on_line.get().inspect(|hook| hook(&line));
            capture.lines.borrow_mut().push(line);
        }
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

fn fields(line: &mut String) -> impl FnMut(&Field, &dyn Debug) {
    move |field, value| write!(line, " {field}={value:?}").expect("a string has room")
}

impl metrics::Recorder for Sink {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &metrics::Metadata<'_>) -> Counter {
        Counter::from_arc(cell(key))
    }

    fn register_gauge(&self, key: &Key, _: &metrics::Metadata<'_>) -> Gauge {
        Gauge::from_arc(cell(key))
    }

    fn register_histogram(&self, key: &Key, _: &metrics::Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Count(cell(key))))
    }
}

fn cell(key: &Key) -> Arc<AtomicU64> {
    let label = |label: &metrics::Label| format!(",{}={}", label.key(), label.value());
    let text = format!(
        "{}{}",
        key.name(),
        String::from_iter(key.labels().map(label))
    );
    let capture = current().unwrap_or_default();
    Arc::clone(capture.series.borrow_mut().entry(text).or_default())
}

struct Count(Arc<AtomicU64>);

impl metrics::HistogramFn for Count {
    fn record(&self, _: f64) {
        self.0.fetch_add(1, SeqCst);
    }
}
