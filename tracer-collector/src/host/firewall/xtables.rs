//! The extensions of iptables, which both of its back ends use. The structures are in include/uapi/linux/netfilter/xt_*.h.

use super::rules::{Expression, Source, Verdict};

/// The offset of `match_flags` in `xt_conntrack_mtinfo3`. `invert_flags` and `state_mask` come next.
const CONNTRACK_FLAGS: usize = 146;
const CONNTRACK_STATE: u16 = 1;
const CONNTRACK_ALIAS: u16 = 1 << 13;
/// The states `SNAT` and `DNAT`.
const TRANSLATED: u16 = 0xc0;

fn half(info: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*info.get(at..)?.first_chunk()?))
}

/// The text of the match `comment`.
pub(super) fn comment(name: &str, info: &[u8]) -> Option<String> {
    let text = info.split(|byte| *byte == 0).next()?;
    (name == "comment").then(|| String::from_utf8_lossy(text).into_owned())
}

/// The conditions of a match.
pub(super) fn conditions(name: &str, revision: u32, info: &[u8]) -> Vec<Expression> {
    let known = match (name, revision) {
        ("comment", _) => Some(Vec::new()),
        ("tcp", 0) => tcp(info),
        ("udp", 0) => info.get(8).and_then(|inverted| ports(info, *inverted)),
        ("multiport", 1) => multiport(info),
        ("conntrack", 2 | 3) => conntrack(info),
        ("state", 0) => info
            .first_chunk()
            .map(|mask| state(u32::from_ne_bytes(*mask), false)),
        _ => None,
    };
    known.unwrap_or_else(|| vec![Expression::Unknown])
}

/// The verdict of a target. `None` for those after which the packet goes on, such as `LOG` and `MARK`.
pub(super) fn verdict(name: &str) -> Option<Verdict> {
    matches!(name, "REJECT" | "NFQUEUE").then_some(Verdict::Drop)
}

fn ports(info: &[u8], inverted: u8) -> Option<Vec<Expression>> {
    let mut all = Vec::new();
    for end in 0..2 {
        let port = |at: usize| Some(half(info, 4 * end + at)?.to_be_bytes().to_vec());
        all.extend(Expression::test(
            Source::Transport(2 * end),
            vec![port(0)?..=port(2)?],
            inverted >> end & 1 != 0,
        ));
    }
    Some(all)
}

fn tcp(info: &[u8]) -> Option<Vec<Expression>> {
    let [option, mask, flags, inverted] = *info.get(8..)?.first_chunk()?;
    let mut all = ports(info, inverted)?;
    all.extend(Expression::test_bits(
        Source::Transport(13),
        &[mask],
        &[flags],
        inverted & 4 != 0,
    ));
    all.extend((option != 0).then_some(Expression::Unknown));
    Some(all)
}

fn multiport(info: &[u8]) -> Option<Vec<Expression>> {
    let [end @ 0..=1, count] = *info.first_chunk()? else {
        return None;
    };
    let port = |place: usize| Some(half(info, 2 + 2 * place)?.to_be_bytes().to_vec());
    let (mut ranges, mut place) = (Vec::new(), 0);
    while place < usize::from(count) {
        let last = place + usize::from(*info.get(32 + place)? != 0);
        ranges.push(port(place)?..=port(last)?);
        place = last + 1;
    }
    Some(
        Expression::test(
            Source::Transport(2 * usize::from(end)),
            ranges,
            *info.get(47)? != 0,
        )
        .into(),
    )
}

fn conntrack(info: &[u8]) -> Option<Vec<Expression>> {
    let [flags, inverted, mask] = [0, 2, 4].map(|at| half(info, CONNTRACK_FLAGS + at));
    (flags? & !CONNTRACK_ALIAS == CONNTRACK_STATE && mask? & TRANSLATED == 0).then_some(())?;
    Some(state(mask?.into(), inverted? & CONNTRACK_STATE != 0))
}

fn state(mask: u32, is_inverted: bool) -> Vec<Expression> {
    Expression::test_bits(Source::State, &mask.to_ne_bytes(), &[0; 4], !is_inverted).into()
}
