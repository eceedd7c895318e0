//! Reports tests that cannot check what they are for, in the format of `tests/src/skip.rs`.

use std::{
    io::{self, Write as _},
    thread,
};

/// Reports that the running test, or a part of it, checks nothing here.
pub fn skip(reason: &str) {
    let thread = thread::current();
    let test = thread.name().unwrap_or("(unknown test)");
    let line = format!("\nSKIPPED {test}: {reason}\n");
    // libtest captures `eprintln!`.
    io::stderr().write_all(line.as_bytes()).unwrap();
}
