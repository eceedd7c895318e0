//! Reads what a finding's text claims. It searches for words, so that it needs no list of causes.

use std::net::IpAddr;

use super::cell::Kind;

/// The phrases for each kind, the most specific kind first.
const KINDS: [(Kind, &str); 5] = [
    (
        Kind::Full,
        "table full|is full|was full|are full|full table|full neighbour|gc_thresh3|overflows",
    ),
    (
        Kind::Filtered,
        "rule|rules|chain|firewall|filter|filters|filtered|nftables|ip6tables|arptables",
    ),
    (
        Kind::Contested,
        "duplicate|contested|conflict|two hosts|two owners|two pods|two machines|two devices|two mac addresses|\
         both answer|both claim|same address|also has|also answers|alternates",
    ),
    (
        Kind::Stale,
        "wrong|stale|outdated|old mac|another mac|not its own|points to|leads to|instead of",
    ),
    (
        Kind::Missing,
        "missing|unanswered|unresolved|unreachable|incomplete|lacks|not answer|no answer|nobody answers|no entry|\
         no neighbour entry|no arp entry|no forwarding entry|no mac address|cannot resolve",
    ),
];
const NEIGHBOUR: &str = "neighbour|neighbours|neighbor|arp|ndp|nd|duplicate address";
const FORWARDING: &str = "forwarding table|forwarding entry|forwarding database|fdb";

/// Lower-case words without punctuation. Addresses and names stay whole.
pub struct Words(Vec<String>);

impl Words {
    pub fn of(text: &str) -> Self {
        let text = text.to_lowercase().replace("'s", " 's");
        let words = text.split(|of: char| !of.is_alphanumeric() && !".:-_'".contains(of));
        let bare = |word: &str| {
            let word = word.trim_end_matches('.');
            // An IPv6 address may end with two colons.
            let is_address = word.parse::<IpAddr>().is_ok();
            let bare = word.strip_suffix(':').filter(|_| !is_address);
            bare.unwrap_or(word).to_owned()
        };
        Self(words.map(bare).filter(|word| !word.is_empty()).collect())
    }

    /// True if it has one of these phrases, which are separated by `|`, without "no" or "not" before it.
    pub fn has(&self, phrases: &str) -> bool {
        phrases.split('|').any(|phrase| {
            let phrase: Vec<&str> = phrase.split(' ').collect();
            let mut windows = self.0.windows(phrase.len()).enumerate();
            windows.any(|(at, words)| {
                let mut before = self.0[..at].iter().rev().skip_while(|word| *word == "a");
                words == phrase
                    && before
                        .next()
                        .is_none_or(|word| word != "no" && word != "not")
            })
        })
    }

    /// True if the text has this name, or the name of a pod of the Deployment with this name.
    pub fn names(&self, name: &str) -> bool {
        self.0.iter().any(|word| is_name_of(word, name))
    }

    pub fn has_address(&self) -> bool {
        self.0.iter().any(|word| word.parse::<IpAddr>().is_ok())
    }

    pub fn is_about_neighbours(&self) -> bool {
        self.has(NEIGHBOUR)
    }

    pub fn is_about_forwarding(&self) -> bool {
        self.has(FORWARDING)
    }

    /// The kinds that the text claims, the most specific first.
    /// A wrong MAC address is [`Kind::Stale`], even if it is pinned.
    pub fn kinds(&self) -> Vec<Kind> {
        let found = KINDS.iter().filter(|(_, phrases)| self.has(phrases));
        found.map(|(kind, _)| *kind).collect()
    }

    /// The pods and nodes that the text names as the holder: "the entry of X", "the entry for ADDRESS in X",
    /// "X's ARP entry".
    pub fn holders(&self) -> Vec<&str> {
        let is_filler = |word: &&str| {
            "the pod node grid neighbour arp ndp forwarding permanent static"
                .split(' ')
                .any(|of| of == *word)
        };
        let words: Vec<&str> = self
            .0
            .iter()
            .map(String::as_str)
            .filter(|of| !is_filler(of))
            .collect();
        let holder = |at| match words[at..] {
            ["entry" | "table", "of" | "in" | "on", name, ..]
            | ["entry", "for", _, "in", name, ..]
            | [name, "'s", "entry" | "table", ..] => Some(name),
            _ => None,
        };
        let is_host = |name: &&str| {
            ["node", "client-", "server-"]
                .iter()
                .any(|of| name.starts_with(of))
        };
        (0..words.len())
            .filter_map(holder)
            .filter(is_host)
            .collect()
    }
}

pub fn is_name_of(word: &str, name: &str) -> bool {
    word.strip_prefix(name)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

/// True if `reason` is `effect`, or can cause it.
pub fn explains(reason: Kind, effect: Kind) -> bool {
    reason == effect
        || matches!(
            (reason, effect),
            (Kind::Full | Kind::Filtered, Kind::Missing) | (Kind::Contested, Kind::Stale)
        )
}
