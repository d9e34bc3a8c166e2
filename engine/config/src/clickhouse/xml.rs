//! Parses an XML configuration file.

use super::budget::Budget;
use super::element::Element;
use crate::user_file::{NotText, is_text};
use roxmltree::{Document, Error, Node, ParsingOptions};

/// Limit on the number of entity references times the size of their definitions. The parser limits only the nesting.
const MAX_EXPANSION: usize = 1 << 20;

pub(super) fn parse(text: &str, budget: &mut Budget) -> Result<Element, String> {
    if let Some(start) = text.find("<!ENTITY") {
        // An upper bound: the definitions end at the `]` that closes the DTD.
        let definition_bytes = text[start..].rfind(']').unwrap_or(text.len());
        if definition_bytes.saturating_mul(text.matches('&').count()) > MAX_EXPANSION {
            return Err("it has too many entity references; replace them with their values".to_owned());
        }
    }
    // Without a resolver, external entities are errors: no file or URL is opened.
    let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
    let document = Document::parse_with_options(text, options).map_err(|error| describe(&error))?;
    convert(document.root_element(), 0, budget)
}

fn convert(node: Node<'_, '_>, depth: usize, budget: &mut Budget) -> Result<Element, String> {
    let mut element = Element::named(node.tag_name().name());
    element.text = node.children().filter(Node::is_text).filter_map(|child| child.text()).collect();
    element.attributes =
        node.attributes().map(|attribute| (attribute.name().to_owned(), attribute.value().to_owned())).collect();
    let has_text_attributes = element.attributes.iter().all(|(name, value)| is_text(name) && is_text(value));
    if !(has_text_attributes && is_text(&element.name) && is_text(&element.text)) {
        let line = node.document().text_pos_at(node.range().start).row as usize;
        return Err(NotText { line }.with_hint());
    }
    // The element has no children yet; each is charged when it is converted.
    budget.charge_tree(depth, &element)?;
    for child in node.children().filter(Node::is_element) {
        element.children.push(convert(child, depth + 1, budget)?);
    }
    Ok(element)
}

/// Describes an error without quoting the file. The parser's own messages quote it, and the usual cause is an unescaped
/// `&` or `<` in a password.
fn describe(error: &Error) -> String {
    let message = match error {
        Error::NoRootNode | Error::UnclosedRootNode | Error::UnexpectedEndOfStream => return error.to_string(),
        // No limit on nodes is set, so this is the parser's own limit on nesting. It has no position.
        Error::NodesLimitReached => return format!("it is nested more than {} levels deep", Budget::MAX_DEPTH),
        Error::UnexpectedCloseTag(..) => "a closing tag does not match the open element",
        Error::UnknownEntityReference(..) | Error::MalformedEntityReference(_) => "unknown entity (write & as &amp;)",
        Error::EntityReferenceLoop(_) => "entities are nested too deeply",
        Error::DuplicatedAttribute(..) => "repeated attribute",
        Error::UnexpectedDeclaration(_) => "the XML declaration is not at the start of the file",
        _ => "syntax error",
    };
    format!("{message} at line {}, column {}", error.pos().row, error.pos().col)
}
