//! What the headers of a connection have shown. In JSON, the kernel's numbers have names.

mod words;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use tracer_common::{
    ending::Ending,
    protocol::{
        Protocol, Step,
        error::{Class, Error, Kind},
    },
};

/// An error answer, or a failed handshake.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct ProtocolError {
    /// What went wrong, such as `http_status` or `tls_client_alert`.
    #[serde(serialize_with = "write_kind", deserialize_with = "read_kind")]
    #[schemars(with = "String")]
    pub kind: Kind,
    /// The status, the alert or the error number.
    pub code: u32,
}

impl ProtocolError {
    /// From the kernel's number. `None` if there is no error.
    pub fn of(number: u32) -> Option<Self> {
        let error = Error(number);
        Some(Self {
            kind: error.kind()?,
            code: error.code(),
        })
    }

    /// True if it fails one request. Otherwise it fails a whole connection.
    pub const fn fails_request(self) -> bool {
        matches!(
            self.kind,
            Kind::HttpStatus | Kind::StreamReset | Kind::GoAway | Kind::StreamCancelled
        )
    }

    /// True if that request got no answer, not even an error.
    pub const fn is_given_up(self) -> bool {
        matches!(self.kind, Kind::StreamCancelled)
    }

    /// Its class in the metrics. `None` for a client that leaves, because health checks do that too.
    pub const fn class(self) -> Option<Class> {
        Error::new(self.kind, self.code).class()
    }
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn write_kind<S: Serializer>(kind: &Kind, to: S) -> Result<S::Ok, S::Error> {
    kind.name().serialize(to)
}

fn read_kind<'de, D: Deserializer<'de>>(from: D) -> Result<Kind, D::Error> {
    let kind = Kind::parse(&String::deserialize(from)?);
    kind.ok_or_else(|| serde::de::Error::custom("unknown kind of error"))
}

/// How often one error occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorCount {
    /// The error.
    #[serde(flatten)]
    pub error: ProtocolError,
    /// How often it occurred.
    pub count: u64,
}

/// Skips the errors that only a newer agent knows.
pub(crate) fn known_errors<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<ErrorCount>, D::Error> {
    let all = Vec::<Value>::deserialize(from)?.into_iter();
    Ok(all
        .filter_map(|of| ErrorCount::deserialize(of).ok())
        .collect())
}

/// A set of protocols, with one bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protocols(pub u8);

impl Protocols {
    /// True if the protocol is in the set.
    pub const fn has(self, protocol: Protocol) -> bool {
        self.0 >> protocol as u8 & 1 != 0
    }

    /// True if the set has none.
    pub const fn is_empty(&self) -> bool {
        self.0 == 0
    }

    /// The protocols in the set.
    pub fn iter(self) -> impl Iterator<Item = Protocol> {
        Protocol::ALL
            .iter()
            .copied()
            .filter(move |of| self.has(*of))
    }
}

impl Serialize for Protocols {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let names: Vec<&str> = self.iter().map(Protocol::name).collect();
        names.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Protocols {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let names = Vec::<String>::deserialize(from)?;
        let all = names
            .iter()
            .map(|of| Protocol::parse(of).unwrap_or(Protocol::Other));
        Ok(Self(all.fold(0, |bits, of| bits | 1 << of as u8)))
    }
}

/// An enum of the kernel that has a name in JSON.
pub(crate) trait Named: Copy {
    fn text(self) -> &'static str;
    fn from_text(text: &str) -> Option<Self>;
}

macro_rules! named {
    ($($type:ty),*) => {$(
        impl Named for $type {
            fn text(self) -> &'static str {
                self.name()
            }

            fn from_text(text: &str) -> Option<Self> {
                Self::parse(text)
            }
        }
    )*};
}
named!(Ending, Protocol, Step);
