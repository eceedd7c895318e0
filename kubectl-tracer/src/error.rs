//! The errors that choose the exit code. Any other gives 1.

use std::fmt;

use tracer_diagnosis::calls::gate;

/// The command line is wrong: exit code 2.
#[derive(Debug)]
pub struct Usage(pub String);

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}; see kubectl tracer --help", self.0)
    }
}

impl std::error::Error for Usage {}

/// Ends the plugin with this code and without a message.
#[derive(Debug)]
pub struct Exit(pub i32);

impl Exit {
    /// Success unless the answer does not pass `--fail-on`.
    pub fn at_gate(stops: bool) -> anyhow::Result<()> {
        Self::with(if stops { gate::EXIT_CODE.into() } else { 0 })
    }

    /// Success for the code 0.
    pub fn with(code: i32) -> anyhow::Result<()> {
        if code == 0 {
            Ok(())
        } else {
            Err(Self(code).into())
        }
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "exit code {}", self.0)
    }
}

impl std::error::Error for Exit {}

/// Returns a [`Usage`] error.
macro_rules! refuse {
    ($($message:tt)*) => {
        return Err($crate::error::Usage(format!($($message)*)).into())
    };
}
pub(crate) use refuse;
