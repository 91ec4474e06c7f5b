//! The lines and series of a task.

use synod_monitor::Task;
use synod_testkit::capture::Capture;
use synod_time::Instant;

#[test]
fn an_outage_is_one_line_in_ten_seconds_and_one_for_the_recovery() {
    let capture = Capture::start();
    let task = std::rc::Rc::new(Task::start("a", "b"));
    // This call would deadlock in a line that is written under the mutex.
    let same = task.clone();
    capture.on_line(move |_| same.finished());
    task.succeeded();
    for second in 0..25 {
        task.failed(Instant::from_millis(1000 * second), "down\nERROR forged");
    }
    assert_eq!(capture.gauge("synod_task_failing,task=a,name=b"), 1.0);
    // A task that fails and recovers in turn is as quiet as one that keeps failing.
    for result in [Ok(()), Err("down"), Ok(())] {
        task.attempted(Instant::from_millis(25_000), &result);
    }
    capture.assert_lines(&[
        r#"WARN synod::task message=failed task="a" name="b" count=1 cause="down\nERROR forged""#,
        "count=10",
        "count=10",
        "INFO synod::task message=recovered",
    ]);
    assert_eq!((capture.count("WARN"), capture.count("INFO")), (3, 1));
    assert_eq!(capture.gauge("synod_task_failing"), 0.0);
    assert_eq!(capture.counter("synod_task_failures_total"), 26);
    assert_eq!(capture.counter("synod_task_successes_total"), 3);
}

#[test]
fn each_kind_of_incident_has_its_own_limit_and_all_series_are_documented() {
    let capture = Capture::start();
    let task = Task::start("a", "b");
    for kind in ["x", "x", "y"] {
        task.incident(Instant::START, kind, "why");
    }
    capture.assert_lines(&["ERROR", "DEBUG", r#"kind="y" count=1"#]);
    let series = "synod_task_incidents_total,task=a,name=b,kind=x";
    assert_eq!(capture.counter(series), 2);
    let page = include_str!("../../../../docs/operating/monitoring.md");
    for name in capture.names() {
        assert!(page.contains(&format!("| `{name}` |")), "{name}");
    }
}

#[test]
fn tasks_with_equal_labels_add_up_and_a_drop_takes_back_its_share() {
    let capture = Capture::start();
    let gauges = || ["synod_task_up", "synod_task_failing"].map(|name| capture.gauge(name));
    let mut tasks = vec![Task::start("a", "b"), Task::start("a", "b")];
    for task in [&tasks[0], &tasks[1], &tasks[1]] {
        task.failed(Instant::START, "down");
    }
    for left in [2.0, 1.0, 0.0] {
        assert_eq!(gauges(), [left; 2]);
        tasks.pop();
    }
}

#[test]
fn only_the_drop_of_a_needed_task_is_a_warning() {
    let capture = Capture::start();
    drop(Task::start("a", "b").needed_while(|| false));
    Task::start("a", "b").needed_while(|| true).finished();
    assert_eq!(capture.count("WARN"), 0);
    drop(Task::start("a", "b").needed_while(|| true));
    capture.assert_lines(&["WARN synod::task message=dropped while needed"]);
    let series = "synod_task_incidents_total,task=a,name=b,kind=dropped";
    assert_eq!(capture.counter(series), 1);
}
