//! The subset of SPDY/3.1 that `kubectl exec` needs. Its streams become the channels of the WebSocket protocol.
//!
//! It reads no headers, because kubectl opens its streams in a fixed order.

use futures_util::{Sink, Stream, sink, stream};
use tokio::io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_tungstenite::tungstenite::Message;

const SYN_STREAM: [u8; 4] = [0x80, 3, 0, 1];
const SYN_REPLY: [u8; 4] = [0x80, 3, 0, 2];
const FIN: u8 = 1;
const ZLIB_HEADER: [u8; 2] = [0x78, 1];
/// A count of 0 headers as an uncompressed block of DEFLATE, and the empty block that flushes it.
const NO_HEADERS: [u8; 14] = [0, 4, 0, 0xfb, 0xff, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

/// A frame begins with its type if it is a control frame, else with its stream.
fn frame(start: [u8; 4], flags: u8, data: &[u8]) -> Vec<u8> {
    let length = (data.len() as u32).to_be_bytes();
    [&start[..], &[flags], &length[1..], data].concat()
}

async fn read(from: &mut (impl AsyncRead + Unpin)) -> Option<([u8; 4], Vec<u8>)> {
    let start = from.read_u32().await.ok()?.to_be_bytes();
    let mut data = vec![0; from.read_u32().await.ok()? as usize & 0xff_ffff];
    from.read_exact(&mut data).await.ok()?;
    Some((start, data))
}

/// Accepts the streams of a command without a terminal. Each message begins with its channel.
pub async fn accept(
    connection: impl AsyncRead + AsyncWrite,
    has_stdin: bool,
) -> Option<(impl Sink<Message>, impl Stream<Item = Message>)> {
    let (mut reader, mut writer) = io::split(connection);
    let mut streams = Vec::new();
    for channel in [3, 0, 1, 2]
        .into_iter()
        .filter(|number| *number != 0 || has_stdin)
    {
        let id: [u8; 4] = loop {
            if let (SYN_STREAM, data) = read(&mut reader).await? {
                break *data.first_chunk()?;
            }
        };
        let start = if streams.is_empty() {
            &ZLIB_HEADER[..]
        } else {
            &[]
        };
        let reply = frame(SYN_REPLY, 0, &[&id, start, &NO_HEADERS].concat());
        writer.write_all(&reply).await.ok()?;
        streams.push((channel, id));
    }
    let output = sink::unfold(
        (writer, streams),
        |(mut writer, streams), message: Message| async move {
            let Message::Binary(data) = message else {
                return Ok((writer, streams));
            };
            for (_, id) in streams
                .iter()
                .filter(|opened| opened.0 == data[0] && data.len() > 1)
            {
                writer.write_all(&frame(*id, 0, &data[1..])).await?;
            }
            // The status is the last message.
            for (_, id) in streams.iter().filter(|_| data[0] == 3) {
                writer.write_all(&frame(*id, FIN, &[])).await?;
            }
            writer.flush().await?;
            io::Result::Ok((writer, streams))
        },
    );
    let input = stream::unfold(reader, |mut reader| async move {
        loop {
            let (start, data) = read(&mut reader).await?;
            if start[0] < 0x80 && !data.is_empty() {
                return Some((Message::binary([&[0], &data[..]].concat()), reader));
            }
        }
    });
    Some((output, input))
}
