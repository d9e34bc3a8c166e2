//! Turns the documents of commands into pages, tables and charts.
//!
//! [`document`] reads the files, [`extract`] converts them to the [`model`], [`sections`] groups the measurements, and
//! [`page`] assembles the page. [`charts`] and [`table`] show the data, with the primitives of [`draw`] and [`markup`].
//! All text from a file is escaped where it becomes HTML or SVG.

pub mod charts;
mod checks;
pub mod curve_position;
pub mod document;
pub mod draw;
pub mod extract;
mod findings;
mod html_head;
mod labels;
pub mod markup;
pub mod model;
pub mod page;
pub mod sections;
mod settings;
mod setup;
mod table;
