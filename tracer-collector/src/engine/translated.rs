//! Restores the address that the application called in a failure's record, if a BPF program replaced that address at the
//! socket. The socket itself then knows only the backend.

use std::{mem, net::SocketAddr, time::Duration};

use tracer_model::event::{Details, Field};

use crate::{bpf::maps::Translations, hooks::Record};

/// Moves the record's destination to its backend, as if netfilter had translated it.
pub fn add(record: &mut Record, translations: &Translations) {
    let (net_cookie, failed_at) = (record.identity.net_cookie, record.ktime_ns);
    let swap = |to: &mut Field<SocketAddr>| {
        let (called, at) = translations.called(net_cookie, *to.known()?)?;
        let ago = Duration::from_nanos(failed_at).saturating_sub(at);
        let tenths = (ago.as_secs_f32() * 10.0).round();
        Some((mem::replace(to, called.into()), tenths / 10.0))
    };
    match &mut record.details {
        Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => {
            if let Some((backend, ago)) = swap(&mut lookup.server) {
                (lookup.backend, lookup.translated_seconds) = (Some(backend.into()), Some(ago));
            }
        }
        Details::ConnectFailure(connection)
        | Details::ConnectSlow(connection)
        | Details::ProtocolError(connection)
            if connection.backend.is_none() =>
        {
            if let Some((backend, ago)) = swap(&mut connection.destination) {
                (
                    connection.backend,
                    connection.circumstances.translated_seconds,
                ) = (Some(backend), Some(ago));
            }
        }
        _ => {}
    }
}
