//! Checks that output has no characters that control a terminal. Fuzzing and tests use them.

use ratatui::buffer::Buffer;

/// Printed text is printable ASCII and line ends.
pub fn assert_plain(text: &str) {
    let is_plain = |c: char| c == '\n' || c == ' ' || c.is_ascii_graphic();
    assert!(text.chars().all(is_plain), "{text:?}");
}

/// A screen holds printable ASCII and the characters of lines and bars.
pub fn assert_drawn(buffer: &Buffer) {
    for cell in buffer.content() {
        let symbol = cell.symbol();
        let is_drawn = |c: char| {
            c == ' '
                || c.is_ascii_graphic()
                || ('\u{2190}'..='\u{28ff}').contains(&c)
                || "·…—".contains(c)
        };
        assert!(symbol.chars().all(is_drawn), "{symbol:?}");
    }
}
