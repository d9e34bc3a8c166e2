//! Turns the documents of commands into pages, tables and charts.
//!
//! [`subject`] reads the documents, [`report_data`] extracts their data, [`sections`] groups it, and [`page`] assembles
//! the page. [`bars`], [`chart`], [`throughput`] and [`table`] show the data, with the primitives of [`draw`] and
//! [`markup`]. All text from a file is escaped where it becomes markup.

pub mod bars;
pub mod chart;
pub mod curve_position;
pub mod draw;
mod labels;
pub mod markup;
pub mod page;
pub mod report_data;
pub mod sections;
pub mod subject;
mod table;
pub mod throughput;
