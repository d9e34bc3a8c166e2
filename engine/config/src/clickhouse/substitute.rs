//! Replaces `incl` and `from_env` attributes with the content that they refer to, and marks the elements whose content
//! is not available.

use super::budget::Budget;
use super::element::{Element, SUBSTITUTIONS, Unresolved, printable};
use super::machine::Machine;
use super::xml;

const NOT_INCLUDED: &str = "has an incl attribute whose target was not found in the include_from file";
const NOT_SET: &str = "has a from_env attribute whose environment variable is not set";
const NOT_SET_WITH_DEFAULT: &str = "has a from_env attribute whose variable is not set, so its default is used";
const IN_ZOOKEEPER: &str = "has a from_zk attribute, and the conversion does not connect to ZooKeeper";
const ENCRYPTED: &str = "has an encrypted_by attribute, and the conversion does not decrypt values";

pub(super) struct Substituter<'a> {
    pub machine: &'a dyn Machine,
    /// Root of the `include_from` file.
    pub includes: Option<&'a Element>,
    pub budget: &'a mut Budget,
}

impl Substituter<'_> {
    /// Resolves an element and its descendants.
    pub fn resolve(&mut self, element: &mut Element, mut depth: usize) -> Result<(), String> {
        // Included content can bring a new substitution attribute with it. The budget ends a cycle.
        while self.substitute_once(element, depth)? {
            depth += 1;
        }
        if element.attributes.remove("encrypted_by").is_some() {
            element.clear_content();
            element.unresolved = Some(Unresolved { reason: ENCRYPTED, has_fallback: false });
        }
        let mut merged_later = Vec::new();
        for mut child in std::mem::take(&mut element.children) {
            // `<include>` stands for its content.
            let is_placeholder = child.name == "include" && SUBSTITUTIONS.iter().any(|name| child.has_attribute(name));
            self.resolve(&mut child, depth + 1)?;
            if !is_placeholder || child.unresolved.is_some() {
                element.children.push(child);
            } else if child.has_attribute("merge") {
                merged_later.push(child);
            } else {
                element.text.push_str(&child.text);
                element.children.append(&mut child.children);
            }
        }
        merged_later.into_iter().try_for_each(|content| element.merge(content))
    }

    /// Applies the element's own substitution attribute. Returns true if that added content.
    fn substitute_once(&mut self, element: &mut Element, depth: usize) -> Result<bool, String> {
        let is_from_env = element.has_attribute("from_env");
        let given = SUBSTITUTIONS.map(|name| element.attributes.remove(name));
        let content = match given {
            [None, None, None] => return Ok(false),
            [Some(path), None, None] => self.find_include(&path).ok_or_else(|| {
                // `optional` counts only if the include file was read: otherwise Keeper may well find the target.
                Unresolved {
                    reason: NOT_INCLUDED,
                    has_fallback: element.has_attribute("optional") && self.includes.is_some(),
                }
            }),
            [None, Some(variable), None] => self.machine.variable(&variable).map(|value| content_of(&value)).ok_or({
                let has_fallback = element.has_content() && !element.has_attribute("optional");
                Unresolved { reason: if has_fallback { NOT_SET_WITH_DEFAULT } else { NOT_SET }, has_fallback }
            }),
            [None, None, Some(_)] => Err(Unresolved { reason: IN_ZOOKEEPER, has_fallback: false }),
            _ => return Err(format!("<{}> has more than one of incl, from_env and from_zk", printable(&element.name))),
        };
        let mut content = match content {
            Ok(content) => content,
            Err(unresolved) => {
                if element.has_attribute("optional") {
                    element.clear_content();
                }
                element.unresolved = Some(unresolved);
                return Ok(false);
            }
        };
        self.budget.charge_tree(depth, &content)?;
        // An environment variable always overrides a default.
        if element.attributes.remove("replace").is_some() || is_from_env {
            element.clear_content();
        }
        element.text.push_str(&content.text);
        element.children.append(&mut content.children);
        element.attributes.append(&mut content.attributes);
        Ok(true)
    }

    fn find_include(&self, path: &str) -> Option<Element> {
        let mut names = path.split('/').filter(|name| !name.is_empty());
        names.try_fold(self.includes?, |parent, name| parent.children.iter().find(|child| child.name == name)).cloned()
    }
}

/// Reads the value of an environment variable. ClickHouse parses it as XML content; anything else is taken as text.
fn content_of(value: &str) -> Element {
    let parsed = xml::parse(&format!("<value>{value}</value>"), &mut Budget::new());
    parsed.unwrap_or_else(|_| Element { text: value.to_owned(), ..Element::default() })
}
