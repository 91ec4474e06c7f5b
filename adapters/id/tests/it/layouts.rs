//! Layouts and times.

use std::time::{Duration, SystemTime};

use synod_id::{Fields, Id, Layout, Parts, UnixTime, Worker};

use crate::support::{START, assert_fails, plain};

crate::tests! { plain:
    the_layouts_have_the_stated_bits_and_years,
    time_and_worker_are_read_back,
    fields_that_do_not_fit_are_refused,
    dates_agree_with_counting_days,
}

fn the_layouts_have_the_stated_bits_and_years() {
    for (layout, bits, workers, year) in [
        (Layout::JAVASCRIPT, 53, 128, "2112-"),
        (Layout::BIGINT, 63, 1024, "2164-"),
        (Layout::TWITTER, 63, 1024, "2080-"),
    ] {
        assert!(
            layout.end().to_string().starts_with(year),
            "{}",
            layout.end()
        );
        assert_eq!(layout.workers(), workers);
        let last: Id = Id::try_from((1_u64 << bits) - 1).unwrap();
        let parts = layout.decode(last).unwrap();
        let tick = Duration::from_millis(layout.fields().tick_millis);
        assert_eq!(parts.time + tick, layout.end());
        assert_eq!(u32::from(parts.worker.0), workers - 1);
    }
}

fn time_and_worker_are_read_back() {
    let millis = START.as_millis() - 1_288_834_974_657;
    let id: Id = Id::try_from(millis << 22 | 378 << 12 | 5).unwrap();
    let parts = Parts {
        time: START,
        worker: Worker(378),
        sequence: 5,
    };
    assert_eq!(Layout::TWITTER.decode(id), Ok(parts));
    assert_eq!(
        Layout::TWITTER.first_id_at(START).map(u64::from),
        Ok(millis << 22)
    );
    assert_fails(Layout::JAVASCRIPT.decode(id), "less than 2^53");
}

fn fields_that_do_not_fit_are_refused() {
    let refuses = |change: fn(&mut Fields), rule| {
        let mut fields = Layout::TWITTER.fields();
        change(&mut fields);
        assert_fails(Layout::new(fields), rule);
    };
    refuses(|f| f.time_bits = 42, "at most 63 bits");
    refuses(|f| f.time_bits = 42, "time_bits: 42");
    refuses(|f| f.sequence_bits = u32::MAX, "at most 63 bits");
    refuses(|f| f.time_bits = 0, "1 bit of time");
    refuses(|f| (f.worker_bits, f.sequence_bits) = (17, 1), "16 bits");
    refuses(|f| f.tick_millis = 0, "between 1 and 1,000 ms");
    refuses(|f| f.tick_millis = u64::MAX, "between 1 and 1,000 ms");
    refuses(|f| f.epoch_millis *= 1000, "epoch is in milliseconds");
    refuses(|f| f.epoch_millis = u64::MAX, "year 10000");
}

fn dates_agree_with_counting_days() {
    let mut time = UnixTime::from_millis(0);
    for year in 1970..=2500 {
        let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
        let february = 28 + u64::from(is_leap);
        let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
        for (month, length) in (1..).zip(lengths) {
            assert_eq!(
                time.to_string(),
                format!("{year}-{month:02}-01T00:00:00.000Z")
            );
            time = time + Duration::from_hours(24 * length);
            let last = (time - Duration::from_millis(1)).to_string();
            assert_eq!(last, format!("{year}-{month:02}-{length}T23:59:59.999Z"));
        }
    }
    assert_eq!(
        (time + Duration::MAX).to_string(),
        "9999-12-31T23:59:59.999Z"
    );
    assert_eq!(UnixTime::from(SystemTime::from(START)), START);
    let before_1970 = SystemTime::UNIX_EPOCH - Duration::from_secs(1);
    assert_eq!(UnixTime::from(before_1970).as_millis(), 0);
}
