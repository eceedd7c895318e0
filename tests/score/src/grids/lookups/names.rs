//! The names that exist in a cell.

use super::cell::Cell;

/// The search list of the clients. A fault of a search domain hits the second.
pub const SEARCH: [&str; 2] = ["apps.internal", "office.test"];
/// The hosts whose names start with this may have large answers.
pub const POOL: &str = "pool";
/// The hosts that exist in each search domain.
pub const SHORT: [[&str; 4]; 2] = [
    ["cart", "orders", "stock", "users"],
    ["wiki", "ldap", "mail", "print"],
];

const ZONES: [&str; 7] = [
    "maps.example",
    "billing.example",
    "eu.storage.example",
    "news.example",
    "partner.test",
    "weather.example",
    "video.test",
];

/// The cell's zones. A fault of a zone hits the first.
pub fn zones(cell: &Cell) -> [&'static str; 4] {
    std::array::from_fn(|index| ZONES[(cell.details.first_zone + index) % ZONES.len()])
}

/// The names in the zones. Consecutive names are in different zones.
pub fn external(cell: &Cell) -> Vec<String> {
    // Under load, caches and the merging of equal queries would hide a ceiling if names were repeated soon.
    let suffixes: &[&str] = if cell.has_ceiling() {
        &["", "2", "3", "4", "5"]
    } else {
        &[""]
    };
    let mut names = Vec::new();
    for suffix in suffixes {
        for host in ["api", "www", POOL, "auth"] {
            names.extend(zones(cell).map(|zone| format!("{host}{suffix}.{zone}")));
        }
    }
    names
}

pub fn all(cell: &Cell) -> Vec<String> {
    let mut names = external(cell);
    for (domain, hosts) in SEARCH.into_iter().zip(SHORT) {
        names.extend(hosts.map(|host| format!("{host}.{domain}")));
    }
    names
}

pub fn is_in(name: &str, domain: &str) -> bool {
    let host = name.strip_suffix(domain);
    host.is_some_and(|host| host.is_empty() || host.ends_with('.'))
}
