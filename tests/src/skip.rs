//! Reports tests that cannot check what they are for. libtest shows such a test as passed, so `cargo xtask test` lists
//! these lines.

use std::io::{self, Write as _};
use std::thread;

/// Reports that the running test, or a part of it, checks nothing here. Call it on the test's own thread, which has the
/// test's name.
pub fn skip(reason: &str) {
    // libtest captures `eprintln!`. One write, so that the output of other tests cannot split the line.
    io::stderr()
        .write_all(line(reason).as_bytes())
        .expect("stderr can be written");
}

/// Begins with a newline, because libtest may have printed the test's name without one.
fn line(reason: &str) -> String {
    let thread = thread::current();
    let test = thread.name().unwrap_or("(unknown test)");
    format!("\nSKIPPED {test}: {}\n", reason.replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_is_one_line_with_the_test_name() {
        assert_eq!(
            line("no such\ntracepoint"),
            "\nSKIPPED skip::tests::a_skip_is_one_line_with_the_test_name: no such tracepoint\n"
        );
    }
}
