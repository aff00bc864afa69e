//! To be written.

use crate::node::QueryRoute;
pub const QUERIES: &[QueryRoute] = &[];

#[derive(Default)]
pub struct Surveyor {}
