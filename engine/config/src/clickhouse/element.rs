//! The element tree that both XML and YAML files are parsed into.
//!
//! Trees are merged by the rules of `ConfigProcessor.cpp` in ClickHouse.

use std::collections::{BTreeMap, HashMap, VecDeque};

/// Attributes that fetch the content of an element from elsewhere.
pub(super) const SUBSTITUTIONS: [&str; 3] = ["incl", "from_env", "from_zk"];

/// An XML element, or its equivalent in YAML.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Element {
    pub name: String,
    pub attributes: BTreeMap<String, String>,
    /// All text directly in the element, not trimmed.
    pub text: String,
    pub children: Vec<Element>,
    /// Set if the content should have come from a substitution that failed.
    pub unresolved: Option<Unresolved>,
}

/// A substitution whose content is not available.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Unresolved {
    /// The rest of a sentence that begins with the element's path.
    pub reason: &'static str,
    /// The configuration itself says what applies without the content: a default value, or nothing at all.
    pub has_fallback: bool,
}

impl Element {
    pub fn named(name: &str) -> Element {
        Element { name: name.to_owned(), ..Element::default() }
    }

    pub fn has_attribute(&self, attribute: &str) -> bool {
        self.attributes.contains_key(attribute)
    }

    pub fn has_content(&self) -> bool {
        !self.text.trim().is_empty() || !self.children.is_empty()
    }

    pub fn clear_content(&mut self) {
        self.text.clear();
        self.children.clear();
    }

    /// Merges the content of `overrides` into this element. The n-th child with a given name and attributes is paired
    /// with the n-th such child here; a child without a partner is appended. A child with a `remove` or `replace`
    /// attribute removes or replaces its partner. This element's text is always replaced, even by an empty one.
    pub fn merge(&mut self, overrides: Element) -> Result<(), String> {
        self.text = overrides.text;
        let mut partners: HashMap<_, VecDeque<usize>> = HashMap::new();
        for (index, child) in self.children.iter().enumerate() {
            partners.entry(child.identity()).or_default().push_back(index);
        }
        let mut removed = vec![false; self.children.len()];
        for mut child in overrides.children {
            let (remove, replace) = (child.has_attribute("remove"), child.has_attribute("replace"));
            if remove && replace {
                return Err(format!("<{}> has both a remove and a replace attribute", printable(&child.name)));
            }
            match partners.get_mut(&child.identity()).and_then(VecDeque::pop_front) {
                Some(index) if remove => removed[index] = true,
                Some(index) if replace => self.children[index] = child,
                Some(index) => {
                    let partner = &mut self.children[index];
                    if child.has_content() {
                        partner.attributes.retain(|name, _| !SUBSTITUTIONS.contains(&name.as_str()));
                    }
                    partner.attributes.append(&mut child.attributes);
                    partner.unresolved = child.unresolved.or(partner.unresolved);
                    partner.merge(child)?;
                }
                None if remove => {}
                None => {
                    child.drop_removed();
                    self.children.push(child);
                }
            }
        }
        let mut removed = removed.into_iter();
        self.children.retain(|_| removed.next() != Some(true));
        Ok(())
    }

    /// Returns the name and the attributes by which a merge pairs elements.
    fn identity(&self) -> (String, BTreeMap<String, String>) {
        let mut attributes = self.attributes.clone();
        attributes.retain(|name, _| !SUBSTITUTIONS.contains(&name.as_str()) && name != "remove" && name != "replace");
        (self.name.clone(), attributes)
    }

    fn drop_removed(&mut self) {
        self.children.retain(|child| !child.has_attribute("remove"));
        self.children.iter_mut().for_each(Element::drop_removed);
    }
}

/// Returns the name of an element or attribute for messages. It is cut at the first unusual character: in YAML,
/// `password:secret` without a space is a name.
pub(super) fn printable(name: &str) -> String {
    const MAX_CHARS: usize = 64;
    let is_usual = |c: &char| c.is_ascii_alphanumeric() || "_-.<".contains(*c);
    let prefix: String = name.chars().take_while(is_usual).take(MAX_CHARS).collect();
    if prefix.len() == name.len() { prefix } else { prefix + "..." }
}
