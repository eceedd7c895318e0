//! Colours, bars and sparklines. Colour is never the only sign: there is always a word, a symbol or bold text too. Green
//! is not used, because many people cannot distinguish it from red. Nor are yellow and cyan, which are hard to read on white.

use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};

/// Colours and characters of the screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Theme {
    /// Use colours; otherwise only bold, dim and reversed text.
    pub color: bool,
    /// Use Unicode characters such as blocks; otherwise only ASCII.
    pub unicode: bool,
    /// The figures are old, so everything is grey.
    pub old: bool,
}

/// How bad a figure is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Normal text.
    Plain,
    /// It is over, or matters little.
    Faint,
    /// A title or a key.
    Title,
    /// It works.
    Good,
    /// It may need action.
    Warn,
    /// It fails.
    Bad,
}

impl Theme {
    /// With colours or without, and with the characters that the locale can show.
    pub fn of_terminal(color: bool) -> Self {
        Self {
            color,
            unicode: speaks_unicode(|name| std::env::var(name).ok()),
            old: false,
        }
    }

    /// For what is current although the figures are old.
    #[must_use]
    pub fn fresh(self) -> Self {
        Self { old: false, ..self }
    }

    /// Style of a text in this tone.
    pub fn style(self, tone: Tone) -> Style {
        let style = Style::new();
        if self.old {
            return style.add_modifier(Modifier::DIM);
        }
        let fg = |color| if self.color { style.fg(color) } else { style };
        match tone {
            Tone::Plain => style,
            Tone::Faint => style.add_modifier(Modifier::DIM),
            Tone::Title => fg(Color::LightBlue).add_modifier(Modifier::BOLD),
            Tone::Good => fg(Color::LightBlue),
            Tone::Warn => fg(Color::Magenta).add_modifier(Modifier::BOLD),
            Tone::Bad => fg(Color::LightRed).add_modifier(Modifier::BOLD),
        }
    }

    /// Style of a column's title.
    pub fn column_title(self, is_sorted: bool) -> Style {
        let style = self.style(Tone::Title);
        if is_sorted {
            style.add_modifier(Modifier::UNDERLINED | Modifier::REVERSED)
        } else {
            style
        }
    }

    /// Style of a word that must stand out.
    pub fn badge(self, tone: Tone) -> Style {
        self.style(tone).add_modifier(Modifier::REVERSED)
    }

    /// Style of the row under the cursor.
    pub fn cursor(style: Style) -> Style {
        style.add_modifier(Modifier::REVERSED)
    }

    /// The row under the cursor, in one style, because reversed cells of several colours would look like a patchwork. Bars and
    /// sparklines are not reversed, because a full one would look empty. Their full cells are shaded, or they would
    /// merge with the row.
    pub fn cursor_row(mut row: Line<'_>, width: usize, style: Style) -> Line<'_> {
        row.push_span(" ".repeat(width.saturating_sub(row.width())));
        for span in &mut row.spans {
            if span.content.chars().any(|c| ('▁'..='░').contains(&c)) {
                *span = Span::styled(span.content.replace('█', "▓"), style);
            } else {
                span.style = Self::cursor(style);
            }
        }
        row
    }

    /// The one of two signs that the terminal can show.
    pub fn sign(self, unicode: &'static str, ascii: &'static str) -> &'static str {
        if self.unicode { unicode } else { ascii }
    }

    /// A bar of `width` cells, filled to the share `filled` (0 to 1). The empty part has ticks at `marks` (0 to 1).
    pub fn bar(self, width: usize, filled: f64, marks: &[f64], tone: Tone) -> Vec<Span<'static>> {
        let cell = |part: f64| (part.clamp(0.0, 1.0) * width as f64).round() as usize;
        let mut full = cell(filled);
        if filled > 0.0 && full == 0 && width > 0 {
            full = 1; // a little is not nothing
        }
        let mut rest = String::new();
        for at in full..width {
            let marked = marks.iter().any(|mark| cell(*mark).min(width - 1) == at);
            rest += if marked {
                self.sign("│", "|")
            } else {
                self.sign("░", ".")
            };
        }
        vec![
            Span::styled(self.sign("█", "#").repeat(full), self.style(tone)),
            Span::styled(rest, self.style(Tone::Faint)),
        ]
    }

    /// The last `width` values as one cell each, the newest on the right. The highest value fills a cell, or `full` if
    /// that is higher.
    pub fn spark(self, values: &[f64], width: usize, full: f64) -> String {
        const UNICODE: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];
        const ASCII: [&str; 9] = [" ", ".", ".", ":", ":", "-", "=", "+", "#"];
        let levels = if self.unicode { UNICODE } else { ASCII };
        let shown = &values[values.len().saturating_sub(width)..];
        let highest = shown.iter().copied().fold(full, f64::max);
        let mut out = " ".repeat(width - shown.len());
        for value in shown {
            let level = if highest > 0.0 && *value > 0.0 {
                ((value / highest * 8.0).ceil() as usize).clamp(1, 8)
            } else {
                0
            };
            // A dotted line stands for 0, so that the time axis is visible.
            out += if level == 0 {
                self.sign("·", " ")
            } else {
                levels[level]
            };
        }
        out
    }
}

/// True if the locale's character set contains blocks and dots. The C library chooses the locale in the same way.
fn speaks_unicode(variable: impl Fn(&str) -> Option<String>) -> bool {
    let set = |name: &&str| variable(name).filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(set);
    let locale = locale.unwrap_or_default().to_lowercase();
    locale.contains("utf-8") || locale.contains("utf8")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cursor_reverses_its_row_but_no_bar() {
        let row = Line::from_iter(["node1 ", "███", "░░", " 60%"]);
        let row = Theme::cursor_row(row, 20, Style::new());
        let is_reversed = |of: &Span| of.style.add_modifier.contains(Modifier::REVERSED);
        let reversed: Vec<bool> = row.iter().map(is_reversed).collect();
        assert_eq!(reversed, [true, false, false, true, true]);
        assert_eq!(row.to_string(), "node1 ▓▓▓░░ 60%     ");
    }

    #[test]
    fn unicode_is_used_only_in_a_utf8_locale() {
        let of = |pairs: &'static [(&str, &str)]| {
            speaks_unicode(|name| {
                let pair = pairs.iter().find(|(n, _)| *n == name);
                pair.map(|(_, value)| (*value).to_owned())
            })
        };
        assert!(of(&[("LANG", "en_US.UTF-8")]));
        assert!(of(&[("LC_ALL", ""), ("LC_CTYPE", "C.utf8"), ("LANG", "C")]));
        assert!(!of(&[("LC_ALL", "C"), ("LANG", "en_US.UTF-8")]));
        assert!(!of(&[]));
    }

    const THEME: Theme = Theme {
        color: false,
        unicode: true,
        old: false,
    };

    fn text(spans: &[Span]) -> String {
        spans.iter().map(|s| s.content.as_ref()).collect()
    }

    #[test]
    fn bars_show_small_values_and_threshold_marks() {
        let bar = |filled| text(&THEME.bar(8, filled, &[0.125, 0.5], Tone::Bad));
        assert_eq!(bar(0.0), "░│░░│░░░");
        assert_eq!(bar(0.01), "█│░░│░░░");
        assert_eq!(bar(0.5), "████│░░░");
        assert_eq!(bar(1.0), "████████");
        assert_eq!(bar(7.0), "████████");
        assert_eq!(text(&THEME.bar(0, 0.5, &[0.5], Tone::Bad)), "");
    }

    #[test]
    fn sparklines_are_scaled_and_as_wide_as_asked() {
        assert_eq!(THEME.spark(&[0.0, 1.0, 4.0, 8.0], 6, 0.0), "  ·▁▄█");
        assert_eq!(THEME.spark(&[1.0, 2.0, 3.0], 2, 0.0), "▆█");
        assert_eq!(THEME.spark(&[], 3, 8.0), "   ");
        let ascii = Theme {
            unicode: false,
            ..THEME
        };
        assert!(ascii.spark(&[0.0, 1.0, 9.0], 3, 99.0).is_ascii());
    }

    #[test]
    fn bold_replaces_colour_on_monochrome_terminals() {
        for tone in [Tone::Warn, Tone::Bad, Tone::Title] {
            let style = THEME.style(tone);
            assert_eq!(style.fg, None);
            assert!(style.add_modifier.contains(Modifier::BOLD));
        }
        let colourful = Theme {
            color: true,
            ..THEME
        };
        assert_eq!(colourful.style(Tone::Bad).fg, Some(Color::LightRed));
        let old = Theme {
            old: true,
            ..colourful
        };
        assert_eq!(old.style(Tone::Bad).fg, None);
    }
}
