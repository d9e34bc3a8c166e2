//! The elements of a report, as HTML or as Markdown. Text is escaped for both, so it never becomes markup.

use super::draw::escape;
use itertools::Itertools;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    Html,
    Markdown,
}

/// A cell of a table.
pub struct Cell {
    /// Its class in HTML, or empty.
    pub class: &'static str,
    pub text: String,
}

impl Cell {
    pub fn plain(text: impl Into<String>) -> Cell {
        Cell { class: "", text: text.into() }
    }
}

impl Format {
    fn escape_text(self, text: &str) -> String {
        match self {
            Format::Html => escape(text),
            Format::Markdown => escape_markdown(text),
        }
    }

    /// Returns `html` unchanged, or nothing for Markdown.
    pub fn only_html(self, html: &str) -> &str {
        if self == Format::Html { html } else { "" }
    }

    pub fn heading(self, level: usize, text: &str) -> String {
        match self {
            Format::Html => format!("<h{level}>{}</h{level}>\n", self.escape_text(text)),
            Format::Markdown => format!("{} {}\n\n", "#".repeat(level), self.escape_text(text)),
        }
    }

    pub fn paragraph(self, class: &str, text: &str) -> String {
        match self {
            Format::Html => format!("<p class=\"{class}\">{}</p>\n", self.escape_text(text)),
            Format::Markdown => self.escape_text(text) + "\n\n",
        }
    }

    /// Returns a section of the page with its heading; nothing if the body is empty. Only HTML folds it.
    pub fn section(self, is_folded: bool, heading: &str, body: &str) -> String {
        if is_folded { self.folded_section(heading, body) } else { self.open_section(heading, body) }
    }

    fn open_section(self, heading: &str, body: &str) -> String {
        if body.is_empty() { String::new() } else { self.heading(2, heading) + body }
    }

    /// Returns a section that HTML always folds.
    pub fn folded_section(self, heading: &str, body: &str) -> String {
        if self == Format::Html && !body.is_empty() {
            format!("<details><summary>{}</summary>\n{body}</details>\n", escape(heading))
        } else {
            self.open_section(heading, body)
        }
    }

    pub fn list(self, items: &[String]) -> String {
        self.list_of_markup(items.iter().map(|item| self.escape_text(item)))
    }

    /// Returns a list whose items have a heading, a text, and lines of code.
    pub fn headed_list<'i>(self, items: impl Iterator<Item = (&'i str, &'i str, &'i [String])>) -> String {
        let [open, close] = if self == Format::Html { ["<b>", "</b>"] } else { ["**"; 2] };
        self.list_of_markup(items.map(|(heading, text, lines)| {
            let lines = lines.iter().map(|line| self.code(line)).join("");
            format!("{open}{}{close}. {}{lines}", self.escape_text(heading), self.escape_text(text))
        }))
    }

    fn code(self, line: &str) -> String {
        if self == Format::Html {
            return format!("<code>{}</code>", escape(line));
        }
        // A code span has no escapes: its delimiter must be longer than any run of backticks in it.
        let backticks = line.matches('`').count();
        let (fence, space) = ("`".repeat(backticks + 1), if backticks > 0 { " " } else { "" });
        format!(" {fence}{space}{}{space}{fence}", line.replace(['\n', '\r'], " "))
    }

    fn list_of_markup(self, items: impl Iterator<Item = String>) -> String {
        match (self, items.collect_vec()) {
            (_, items) if items.is_empty() => String::new(),
            (Format::Html, items) => format!("<ul>\n<li>{}</li>\n</ul>\n", items.join("</li>\n<li>")),
            (Format::Markdown, items) => format!("- {}\n\n", items.join("\n- ")),
        }
    }

    /// Returns a table; nothing if there are no rows. The first column heads the rows. In a cell, text after a line
    /// break is a note to the text before it. Each row must have at least one cell.
    pub fn table(self, caption: &str, head: &[String], rows: &[Vec<String>]) -> String {
        let rows: Vec<Vec<Cell>> = rows.iter().map(|row| row.iter().map(Cell::plain).collect()).collect();
        self.styled_table(caption, head, &rows)
    }

    /// As [`Format::table`], with a class for each cell.
    pub fn styled_table(self, caption: &str, head: &[String], rows: &[Vec<Cell>]) -> String {
        let cell = |Cell { text, .. }: &Cell| match (self, text.split_once('\n')) {
            (Format::Html, Some((text, note))) => format!("{}<small>{}</small>", escape(text), escape(note)),
            (Format::Markdown, Some((text, note))) => self.escape_text(&format!("{text} ({note})")),
            (_, None) => self.escape_text(text),
        };
        if rows.is_empty() {
            return String::new();
        }
        if self == Format::Markdown {
            let row = |row: &[Cell]| format!("| {} |\n", row.iter().map(cell).join(" | "));
            let head = head.iter().map(Cell::plain).collect_vec();
            let (rule, body) = ("|---".repeat(head.len()), rows.iter().map(|cells| row(cells)).join(""));
            return format!("{}{}{rule}|\n{body}\n", self.paragraph("", caption).trim_start(), row(&head));
        }
        let head = head.iter().map(|head| format!("<th scope=\"col\">{}</th>", escape(head))).join("");
        let data_cell = |data: &Cell| match data.class {
            "" => format!("<td>{}</td>", cell(data)),
            class => format!("<td class=\"{class}\">{}</td>", cell(data)),
        };
        let data_cells = |row: &[Cell]| row.iter().map(data_cell).join("");
        let body = rows
            .iter()
            .map(|row| format!("<tr><th scope=\"row\">{}</th>{}</tr>\n", cell(&row[0]), data_cells(&row[1..])));
        let caption = escape(caption);
        let body: String = body.collect();
        format!(
            "<div class=\"wide\"><table><caption>{caption}</caption>\n<thead><tr>{head}</tr></thead>\n\
             <tbody>\n{body}</tbody></table></div>\n"
        )
    }
}

/// Escapes a character only where it could be markup, because people also read the Markdown as it is.
fn escape_markdown(text: &str) -> String {
    let text = text.replace(['\n', '\r'], " ");
    let leading_digits = text.chars().take_while(char::is_ascii_digit).count();
    let mut escaped = String::new();
    for (at, (before, c, after)) in format!(" {text} ").chars().tuple_windows::<(char, char, char)>().enumerate() {
        let is_markup = match c {
            '\\' | '*' | '`' | '|' | '~' | '$' => true,
            '_' => !before.is_alphanumeric() || !after.is_alphanumeric(),
            '&' => after != ' ',
            '(' => before == ']',
            // These begin a heading, a quotation, the definition of a link, or a list.
            '#' | '>' | '[' => at == 0,
            '-' | '+' => at == 0 && after == ' ',
            '.' | ')' => at > 0 && at == leading_digits && after == ' ',
            _ => false,
        };
        escaped.extend(is_markup.then_some('\\').into_iter().chain([c]));
    }
    escaped.replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_do_not_become_markdown() {
        for (text, escaped) in [
            ("batch*2 `a` _b_ ~c [d](e) &lt; \\", r"batch\*2 \`a\` \_b\_ \~c [d]\(e) \&lt; \\"),
            ("# a", r"\# a"),
            ("1. a", r"1\. a"),
            ("1.5 ms with io_uring [not durable] (a - b)", "1.5 ms with io_uring [not durable] (a - b)"),
        ] {
            assert_eq!(escape_markdown(text), escaped);
        }
        assert_eq!(["a=*|<", "a=`b`"].map(|line| Format::Markdown.code(line)), [" `a=*|<`", " ``` a=`b` ```"]);
    }

    #[test]
    fn markdown_table_escapes_its_cells_and_puts_notes_in_parentheses() {
        let (head, row) = (["", "p99"].map(String::from), ["a|<b>", "2 ms\n1 … 9 ms"].map(String::from));
        let table = "|  | p99 |\n|---|---|\n| a\\|&lt;b> | 2 ms (1 … 9 ms) |\n\n";
        assert_eq!(Format::Markdown.table("", &head, &[row.into()]), table);
    }
}
