//! A view of the merged document that records which elements the translation has used.

use super::element::{Element, printable};
use std::cell::Cell;

/// An element with two marks: *visited* once the translation has looked it up, and *taken* once its text has been
/// translated or reported.
pub(super) struct Node<'a> {
    /// Names from below the root, joined by dots. Safe to print.
    pub path: String,
    pub children: Vec<Node<'a>>,
    element: &'a Element,
    is_visited: Cell<bool>,
    is_taken: Cell<bool>,
}

impl<'a> Node<'a> {
    pub fn root(element: &'a Element) -> Node<'a> {
        let root = Node::new(String::new(), element);
        root.is_visited.set(true);
        root
    }

    fn new(path: String, element: &'a Element) -> Node<'a> {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}.") };
        let child = |child: &'a Element| Node::new(format!("{prefix}{}", printable(&child.name)), child);
        let children = element.children.iter().map(child).collect();
        Node { path, children, element, is_visited: Cell::new(false), is_taken: Cell::new(false) }
    }

    pub fn name(&self) -> &'a str {
        &self.element.name
    }

    /// Returns the element without recording anything.
    pub fn peek(&self) -> &'a Element {
        self.element
    }

    /// Returns the children whose names match, and marks them as visited.
    pub fn children_matching(&self, matches: impl Fn(&str) -> bool) -> Vec<&Node<'a>> {
        let children = self.children.iter().filter(|child| matches(child.name()));
        children.inspect(|child| child.is_visited.set(true)).collect()
    }

    /// Returns the first child with this name, and marks it as visited. Keeper ignores further ones.
    pub fn child(&self, name: &str) -> Option<&Node<'a>> {
        self.children.iter().find(|child| child.name() == name).inspect(|child| child.is_visited.set(true))
    }

    /// Returns the descendant at a path with dots, and marks the elements on that path as visited.
    pub fn find(&self, path: &str) -> Option<&Node<'a>> {
        path.split('.').try_fold(self, |parent, name| parent.child(name))
    }

    /// Marks the element as taken, and returns its trimmed text unless that is empty. The caller must translate it or
    /// report it: nothing else will.
    pub fn take(&self) -> Option<&'a str> {
        self.is_taken.set(true);
        Some(self.element.text.trim()).filter(|text| !text.is_empty())
    }

    /// Takes the text of the descendant at a path with dots.
    pub fn take_at(&self, path: &str) -> Option<&'a str> {
        self.find(path)?.take()
    }

    /// Takes the text of a descendant only if it satisfies a condition. Otherwise it is reported as not converted.
    pub fn take_if(&self, path: &str, condition: impl FnOnce(&str) -> bool) -> Option<&'a str> {
        self.find(path).filter(|node| condition(node.element.text.trim()))?.take()
    }

    /// Returns true if the translation looked for this element, so the result may depend on its content.
    pub fn is_visited(&self) -> bool {
        self.is_visited.get()
    }

    pub fn is_taken(&self) -> bool {
        self.is_taken.get()
    }

    /// Returns true if the text of this element or of a descendant was taken.
    pub fn is_any_taken(&self) -> bool {
        self.is_taken() || self.children.iter().any(Node::is_any_taken)
    }
}
