//! The console's operations on whole subtrees.

mod count;
mod delete;
mod export;
mod walk;

pub(super) use count::count;
pub(super) use delete::delete;
pub(super) use export::export;
