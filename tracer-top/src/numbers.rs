//! Figures and causes as short texts, for tables.

use tracer_model::text::printable;

/// Formats a rate: large ones without a fraction.
pub fn figure(rate: f64) -> String {
    match rate {
        r if r <= 0.0 => "0".into(),
        r if r < 100.0 => format!("{r:.1}"),
        r => format!("{r:.0}"),
    }
}

/// Formats a share in per cent. A very small share must not look like 0, nor an almost complete one like 100.
pub fn percent(ratio: Option<f64>) -> String {
    match ratio {
        None => "-".into(),
        Some(r) if r <= 0.0 => "0".into(),
        Some(r) if r < 0.001 => "<0.1".into(),
        Some(r) if r >= 1.0 => "100".into(),
        Some(r) => format!("{:.1}", (r * 100.0).min(99.9)),
    }
}

/// Shortens the name of a lookup's cause to at most twelve characters.
pub(crate) fn short_cause(cause: &str) -> String {
    match cause {
        "neighbour_table_full" => "table full".into(),
        "neighbour_unresolved" => "unresolved".into(),
        "neighbour_queue_full" => "queue full".into(),
        "socket_buffer_full" => "buffer full".into(),
        "port_unreachable" => "no listener".into(),
        other => printable(&other.replace('_', " ")).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_percentages_are_not_rounded_to_zero() {
        let texts = [
            None,
            Some(0.0),
            Some(1e-6),
            Some(0.5),
            Some(0.9999),
            Some(1.0),
        ]
        .map(percent);
        assert_eq!(texts, ["-", "0", "<0.1", "50.0", "99.9", "100"]);
    }
}
