//! The input and the output of a [`super::Reader`].

/// The most bytes that are read at one place.
pub const HEAD: usize = 16;

/// The bytes at the start of a message, and their circumstances.
#[derive(Clone, Copy, Debug)]
pub struct Head {
    /// The first byte is the highest of the first word. Zeros follow the segment's end.
    pub words: [u64; 2],
    /// The bytes from here to the segment's end.
    pub len: u32,
    /// True if the server has sent it.
    pub is_of_server: bool,
}

impl Head {
    /// `LEN` bytes, at most four, from the offset `AT` on, as a big-endian number.
    #[inline(always)]
    pub(super) const fn number<const AT: u32, const LEN: u32>(&self) -> u32 {
        let [first, second] = self.words;
        let word = match AT {
            0 => first,
            1..8 => first.wrapping_shl(8 * AT) | second.wrapping_shr(64_u32.wrapping_sub(8 * AT)),
            _ => second.wrapping_shl(8 * (AT % 8)),
        };
        (word >> (64 - 8 * LEN)) as u32
    }

    #[inline(always)]
    pub(super) const fn byte<const AT: u32>(&self) -> u8 {
        self.number::<AT, 1>() as u8
    }

    /// `text` has at most eight bytes.
    #[inline(always)]
    pub(super) const fn starts_with(&self, text: &[u8]) -> bool {
        let (mut word, mut index) = (0, 0);
        while index < text.len() {
            word = word << 8 | text[index] as u64;
            index += 1;
        }
        self.words[0] >> (64 - 8 * text.len()) == word
    }

    /// The index of its sender in arrays with an entry for each end.
    #[inline(always)]
    pub(super) const fn sender(&self) -> usize {
        self.is_of_server as usize
    }

    /// A message that takes the rest of the segment.
    #[inline(always)]
    pub(super) const fn whole(&self, role: Role) -> Message {
        Message::new(role, self.len)
    }
}

/// What a message means for the wait of the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Nothing.
    Control,
    /// Its content is unknown, so its size and its position decide.
    Opaque,
    /// A part of a request or of an answer.
    Data,
    /// The start of a request that needs an answer.
    Request,
    /// A step of a handshake or a login. The client's steps need a reply.
    Handshake,
    /// The last step of a TLS handshake.
    Finished,
    /// A session ticket of TLS 1.3, or else an answer.
    TicketOrAnswer,
    /// A session ticket, which shows that the server's last message was one too.
    SecondTicket,
    /// The client cancels a call.
    Cancel,
    /// Its sender is about to close the connection.
    Close,
}

/// What a header has shown.
#[derive(Clone, Copy, Debug)]
pub struct Message {
    /// See there.
    pub role: Role,
    /// Its bytes, without those that TLS adds.
    pub len: u32,
    /// The distance to the next place that is read.
    pub skip: u32,
}

impl Message {
    #[inline(always)]
    pub(super) const fn new(role: Role, len: u32) -> Self {
        Self {
            role,
            len,
            skip: len,
        }
    }
}
