//! Parses a YAML configuration file into the tree of the equivalent XML file.
//!
//! A key is an element, `@key` an attribute and `#text` the text; a sequence repeats its element. Scalars keep their
//! spelling. Source: `YAMLParser.cpp` in ClickHouse.

use super::budget::Budget;
use super::element::Element;
use crate::user_file::{NotText, is_text};
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use std::collections::HashMap;
use std::rc::Rc;

const MAX_ANCHORS: usize = 256;
/// The anchor ID that the parser gives to nodes without an anchor.
const NO_ANCHOR: usize = 0;

/// A YAML node. An alias shares the node of its anchor, and is charged to the budget when it is expanded.
enum Value {
    Null,
    Scalar(String),
    Sequence(Vec<Rc<Value>>),
    Mapping(Vec<(Rc<Value>, Rc<Value>)>),
}

pub(super) fn parse(text: &str, budget: &mut Budget) -> Result<Element, String> {
    let mut reader = Reader { parser: Parser::new_from_str(text), anchors: HashMap::new(), budget: Budget::new() };
    let mut documents = Vec::new();
    loop {
        match reader.next_event()? {
            Event::StreamEnd => break,
            Event::DocumentStart(_) => documents.extend(reader.read_value(0)?),
            _ => {}
        }
    }
    if documents.iter().skip(1).any(|document| !matches!(**document, Value::Null)) {
        return Err("it has several documents, and ClickHouse reads only the first; remove the others".to_owned());
    }
    let mut root = Element::named("clickhouse");
    // The items of a sequence at the top all belong to the one root.
    for part in documents.first().map_or(Ok(Vec::new()), |document| elements("", document, 0, budget))? {
        root.text.push_str(&part.text);
        root.attributes.extend(part.attributes);
        root.children.extend(part.children);
    }
    Ok(root)
}

/// Returns the elements for a key with this value: one, or one for each item of a sequence.
fn elements(name: &str, value: &Value, depth: usize, budget: &mut Budget) -> Result<Vec<Element>, String> {
    budget.charge(depth, name.len())?;
    let mut element = Element::named(name);
    match value {
        Value::Sequence(items) if !items.is_empty() => {
            let repeated = items.iter().map(|item| elements(name, item, depth + 1, budget));
            return Ok(repeated.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect());
        }
        Value::Null | Value::Sequence(_) => {}
        Value::Scalar(text) => {
            budget.charge(depth, text.len())?;
            element.text.clone_from(text);
        }
        Value::Mapping(entries) => {
            for (key, value) in entries {
                let Value::Scalar(key) = &**key else { return Err("it has a key that is not a string".to_owned()) };
                match &**value {
                    Value::Scalar(text) if key.starts_with('@') || key == "#text" => {
                        budget.charge(depth, key.len() + text.len())?;
                        match key.strip_prefix('@') {
                            Some(attribute) => {
                                element.attributes.insert(attribute.to_owned(), text.clone());
                            }
                            None => element.text.push_str(text),
                        }
                    }
                    value => element.children.extend(elements(key, value, depth + 1, budget)?),
                }
            }
        }
    }
    Ok(vec![element])
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    anchors: HashMap<usize, Rc<Value>>,
    /// Limits the size of the file before aliases are expanded.
    budget: Budget,
}

impl<'a> Reader<'a> {
    fn next_event(&mut self) -> Result<Event<'a>, String> {
        match self.parser.next_event() {
            None => Ok(Event::StreamEnd),
            Some(Ok((Event::Scalar(text, ..), span))) if !is_text(&text) => {
                Err(NotText { line: span.start.line() }.with_hint())
            }
            Some(Ok((event, _))) => Ok(event),
            Some(Err(error)) => {
                // Drop the character that the parser quotes in its message: it may belong to a password.
                let message = error.info().split(": `").next().unwrap_or_default();
                Err(format!("{message} at line {}, column {}", error.marker().line(), error.marker().col() + 1))
            }
        }
    }

    /// Reads the next node; `None` at the end of the enclosing collection.
    fn read_value(&mut self, depth: usize) -> Result<Option<Rc<Value>>, String> {
        self.budget.charge(depth, 0)?;
        let (value, anchor) = match self.next_event()? {
            Event::Alias(anchor) => {
                let value = self.anchors.get(&anchor).ok_or("an alias refers to a node that contains it")?;
                return Ok(Some(Rc::clone(value)));
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, _)
                if ["", "~", "null", "Null", "NULL"].contains(&&*text) =>
            {
                (Value::Null, anchor)
            }
            Event::Scalar(text, _, anchor, _) => (Value::Scalar(text.into_owned()), anchor),
            Event::SequenceStart(anchor, _) => {
                let mut items = Vec::new();
                while let Some(item) = self.read_value(depth + 1)? {
                    items.push(item);
                }
                (Value::Sequence(items), anchor)
            }
            Event::MappingStart(anchor, _) => {
                let mut entries = Vec::new();
                while let Some(key) = self.read_value(depth + 1)? {
                    entries.push((key, self.read_value(depth + 1)?.ok_or("a key has no value")?));
                }
                (Value::Mapping(entries), anchor)
            }
            _ => return Ok(None),
        };
        let value = Rc::new(value);
        if anchor != NO_ANCHOR {
            // Each alias can add a level, and dropping a long chain of nodes would overflow the stack.
            if self.anchors.len() >= MAX_ANCHORS {
                return Err(format!("it has more than {MAX_ANCHORS} anchors"));
            }
            self.anchors.insert(anchor, Rc::clone(&value));
        }
        Ok(Some(value))
    }
}
