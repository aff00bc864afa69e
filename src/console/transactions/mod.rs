//! To be written.

use crate::node::QueryRoute;
use crate::page::Route;

pub const ROUTES: &[Route] = &[];
pub const QUERIES: &[QueryRoute] = &[];

/// What the front page says of this.
pub fn problems(_visit: &crate::visit::Visit) -> Vec<crate::parts::Finding> {
    Vec::new()
}
