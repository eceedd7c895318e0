//! Messages with the headers of real protocols. Nothing is encrypted or parsed, so the kernel takes all the time.

/// What the client sends, and the server's reply.
pub type Exchange = [Vec<u8>; 2];

fn padded(start: &[u8], len: usize) -> Vec<u8> {
    let mut bytes = start.to_vec();
    bytes.resize(len, 0);
    bytes
}

fn record(kind: u8, first: u8, len: u16) -> Vec<u8> {
    let [high, low] = len.to_be_bytes();
    padded(&[kind, 3, 3, high, low, first], 5 + usize::from(len))
}

fn frame(kind: u8, len: u8) -> Vec<u8> {
    padded(&[0, 0, len, kind], 9 + usize::from(len))
}

fn http() -> Exchange {
    [
        padded(b"GET / HTTP/1.1", 100),
        padded(b"HTTP/1.1 200 OK", 200),
    ]
}

/// For each protocol: its name, what opens a connection, and a request with its answer.
pub fn protocols() -> [(&'static str, Exchange, Exchange); 3] {
    let hellos = [record(22, 1, 60), record(22, 2, 60)];
    let preface = [padded(b"PRI * HTTP/2.0", 24), frame(4, 0)];
    [
        ("HTTP/1", http(), http()),
        ("TLS", hellos, [record(23, 0, 100), record(23, 0, 200)]),
        (
            "HTTP/2",
            preface,
            [frame(1, 100), [frame(1, 100), frame(0, 100)].concat()],
        ),
    ]
}
