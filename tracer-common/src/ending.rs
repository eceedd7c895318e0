//! The outcomes of established TCP connections.

/// How the last exchange of a connection has ended. Each end of a connection counts one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Ending {
    /// Data of the server followed the last request.
    Answered = 0,
    /// No request was sent, as with a TCP probe.
    Unused = 1,
    /// The client sent data, and did not wait for an answer.
    OneWay = 2,
    /// The client left while the answer was arriving.
    Cancelled = 3,
    /// The client left after the connection had waited in the accept queue. Only the server's end shows that.
    Unaccepted = 4,
    /// The server closed it before an answer.
    Closed = 5,
    /// The server reset it before an answer.
    Reset = 6,
    /// The server ended it in the middle of an answer.
    CutOff = 7,
    /// The client left while it waited for an answer.
    GivenUp = 8,
    /// An answer stopped halfway, or the other end stopped acknowledging.
    Stalled = 9,
}

/// How many there are.
pub const ENDINGS: usize = 10;

impl Ending {
    /// All, by number.
    pub const ALL: [Self; ENDINGS] = [
        Self::Answered,
        Self::Unused,
        Self::OneWay,
        Self::Cancelled,
        Self::Unaccepted,
        Self::Closed,
        Self::Reset,
        Self::CutOff,
        Self::GivenUp,
        Self::Stalled,
    ];

    /// Label value in metrics and events.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Answered => "answered",
            Self::Unused => "unused",
            Self::OneWay => "one_way",
            Self::Cancelled => "cancelled",
            Self::Unaccepted => "unaccepted",
            Self::Closed => "closed",
            Self::Reset => "reset",
            Self::CutOff => "cut_off",
            Self::GivenUp => "given_up",
            Self::Stalled => "stalled",
        }
    }

    /// The counts above 0, each with its name.
    pub fn named(counts: [u64; ENDINGS]) -> impl Iterator<Item = (&'static str, u64)> {
        let all = Self::ALL.into_iter().map(Self::name).zip(counts);
        all.filter(|(_, count)| *count > 0)
    }

    /// The one with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|of| of.name() == name)
    }

    /// True if the server has ended the connection before its answer was complete.
    pub const fn is_ended_by_server(self) -> bool {
        matches!(self, Self::Closed | Self::Reset | Self::CutOff)
    }

    /// True if the client may lack an answer.
    pub const fn is_failure(self) -> bool {
        self as u8 >= Self::Unaccepted as u8
    }
}
