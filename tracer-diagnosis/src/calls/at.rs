//! `--at`, a moment in the past in UTC, and the period of `calls`.

use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tracer_model::question::Span;

const DAY: Duration = Duration::from_hours(24);

/// A time of day, with or without its date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct At {
    /// Midnight of the date; `None` is today, or yesterday if the time is still to come today.
    midnight: Option<SystemTime>,
    /// Time since midnight.
    time: Duration,
    /// A minute, or a second if seconds are given.
    length: Duration,
}

impl FromStr for At {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let error = || "expected a time in UTC, such as 13:35 or 2026-12-21T13:35".to_owned();
        let text = text.strip_suffix('Z').unwrap_or(text);
        let (date, time) = match text.split_once(['T', ' ']) {
            Some((date, time)) => (Some(date), time),
            None => (None, text),
        };
        let (seconds, length) = match time.len() {
            5 => (":00", Duration::from_mins(1)),
            8 => ("", Duration::from_secs(1)),
            _ => return Err(error()),
        };
        let parse = |date: &str, time: &str| {
            humantime::parse_rfc3339(&format!("{date}T{time}Z")).map_err(|_| error())
        };
        let time = parse("1970-01-01", &format!("{time}{seconds}"))?;
        Ok(Self {
            midnight: date.map(|date| parse(date, "00:00:00")).transpose()?,
            time: time.duration_since(UNIX_EPOCH).map_err(|_| error())?,
            length,
        })
    }
}

impl At {
    /// Start and end of the minute or second that is meant.
    pub fn range(self, now: SystemTime) -> Result<[SystemTime; 2], String> {
        let start = if let Some(midnight) = self.midnight {
            midnight + self.time
        } else {
            let today = now.duration_since(UNIX_EPOCH).unwrap_or_default();
            let midnight = today.as_secs() / DAY.as_secs() * DAY.as_secs();
            let start = UNIX_EPOCH + Duration::from_secs(midnight) + self.time;
            if start > now { start - DAY } else { start }
        };
        if start > now {
            let start = humantime::format_rfc3339_seconds(start);
            return Err(format!("{start} is still to come"));
        }
        Ok([start, start + self.length])
    }
}

/// The period of `calls`. Its word is `since=DURATION`, `since=TIME` or `at=TIME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// So much time until now.
    Last(Duration),
    /// From then until now.
    Since(At),
    /// The minute that has this time.
    Minute(At),
}

impl FromStr for When {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word.split_once('=') {
            Some(("at", time)) => {
                (time.parse().map(Self::Minute)).map_err(|why| format!("at: {why}"))
            }
            Some(("since", time)) if time.contains(':') => {
                (time.parse().map(Self::Since)).map_err(|why| format!("since: {why}"))
            }
            Some(("since", time)) => match time.parse::<Span>() {
                Ok(span) => Ok(Self::Last(span.0)),
                Err(why) => Err(format!(
                    "since: {why}; use one like 30m, or a time in UTC like 13:35"
                )),
            },
            _ => Err("expected since=DURATION, since=TIME or at=TIME".into()),
        }
    }
}

impl When {
    /// Its start and its end.
    pub fn range(self, now: SystemTime) -> Result<[SystemTime; 2], String> {
        match self {
            Self::Last(span) => Ok([now - span, now]),
            Self::Since(at) => Ok([at.range(now)?[0], now]),
            Self::Minute(at) => At {
                time: Duration::from_mins(at.time.as_secs() / 60),
                length: Duration::from_mins(1),
                ..at
            }
            .range(now),
        }
    }

    /// True for `--at`.
    pub const fn is_minute(self) -> bool {
        matches!(self, Self::Minute(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_ends_now_or_is_a_whole_minute() {
        let now = humantime::parse_rfc3339("2026-12-21T13:35:30Z").unwrap();
        for (word, ago) in [
            ("since=5m", [300, 0]),
            ("since=13:30", [330, 0]),
            ("at=13:30:10", [330, 270]),
        ] {
            let range = word.parse::<When>().unwrap().range(now);
            assert_eq!(range, Ok(ago.map(|ago| now - Duration::from_secs(ago))));
        }
    }

    fn range(text: &str) -> Result<[String; 2], String> {
        let now = humantime::parse_rfc3339("2026-12-21T13:35:30Z").unwrap();
        let range = text.parse::<At>()?.range(now)?;
        Ok(range.map(|time| humantime::format_rfc3339_seconds(time).to_string()))
    }

    #[test]
    fn time_of_day_means_its_latest_occurrence() {
        for (text, start, end) in [
            ("13:35", "2026-12-21T13:35:00Z", "2026-12-21T13:36:00Z"),
            ("13:35:31", "2026-12-20T13:35:31Z", "2026-12-20T13:35:32Z"),
            ("13:36", "2026-12-20T13:36:00Z", "2026-12-20T13:37:00Z"),
            ("00:00Z", "2026-12-21T00:00:00Z", "2026-12-21T00:01:00Z"),
            (
                "2026-02-28T23:59",
                "2026-02-28T23:59:00Z",
                "2026-03-01T00:00:00Z",
            ),
            (
                "2026-12-01 07:00:09",
                "2026-12-01T07:00:09Z",
                "2026-12-01T07:00:10Z",
            ),
        ] {
            assert_eq!(range(text).unwrap(), [start, end], "{text}");
        }
    }

    #[test]
    fn invalid_or_future_time_is_refused() {
        for text in [
            "",
            "now",
            "24:00",
            "13:60",
            "13.35",
            "+3:35",
            "2026-02-30T13:35",
            "2026-12-21T",
            "2026-12-21",
            "2026-12-21T13:35+01:00",
            "1:35€",
        ] {
            assert!(range(text).unwrap_err().contains("such as 13:35"), "{text}");
        }
        let tomorrow = range("2026-12-22T13:35").unwrap_err();
        assert_eq!(tomorrow, "2026-12-22T13:35:00Z is still to come");
    }
}
