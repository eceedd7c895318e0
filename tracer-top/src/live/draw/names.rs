//! Shortens the names of pods and nodes, and keeps the part that people recognise.

use crate::overview::workload;
use crate::screen::theme::Theme;
use crate::screen::widgets::{shorten, shorten_end};

/// The least that is kept of a namespace, with the sign that it is shortened.
const NAMESPACE: usize = 3;

/// Shortens `NS/NAME`. It gives up the hash of a Deployment, the end of the namespace, the pod's own suffix, and only then the
/// middle of the workload.
pub(super) fn pod(name: &str, width: usize, theme: Theme) -> String {
    let Some((namespace, own)) = workload(name)
        .split_once('/')
        .filter(|_| name.len() > width)
    else {
        return shorten(name, width, theme);
    };
    let dots = theme.sign("…", "~");
    let suffixes = match name.rsplit_once('-').filter(|_| workload(name) != name) {
        Some((_, suffix)) => [format!("{dots}{suffix}"), dots.to_owned()],
        None => [String::new(), String::new()],
    };
    let least = namespace.len().min(NAMESPACE);
    for suffix in suffixes {
        let left = width.saturating_sub(1 + own.len() + suffix.chars().count());
        if left >= least.max(1) {
            return format!("{}/{own}{suffix}", shorten_end(namespace, left, theme));
        }
    }
    let own = shorten(own, width.saturating_sub(least + 1), theme);
    format!("{}/{own}", shorten_end(namespace, least, theme))
}

/// Shortens the name of a node. Its domain goes first, because all nodes have the same.
pub(super) fn node(name: &str, width: usize, theme: Theme) -> String {
    let is_address = name.parse::<std::net::IpAddr>().is_ok();
    let host = name
        .split('.')
        .next()
        .filter(|_| name.len() > width && !is_address);
    shorten(host.unwrap_or(name), width, theme)
}

#[cfg(test)]
mod tests {
    use super::*;

    const THEME: Theme = Theme {
        color: false,
        unicode: false,
        old: false,
    };

    #[test]
    fn shortened_name_keeps_its_workload() {
        let name = "payments/zebracart-7d9f844775-mc688";
        for (width, expected) in [
            (40, name),
            (30, "payments/zebracart~mc688"),
            (20, "pay~/zebracart~mc688"),
            (16, "paym~/zebracart~"),
            (12, "pa~/zebr~art"),
        ] {
            assert_eq!(pod(name, width, THEME), expected);
        }
        assert_eq!(
            pod("monitoring/postgres-12", 18, THEME),
            "monit~/postgres~12"
        );
        assert_eq!(pod("kube-system/debugger", 16, THEME), "kube-s~/debugger");
        assert_eq!(node("ip-10-0-1-23.ec2.internal", 14, THEME), "ip-10-0-1-23");
    }
}
