//! To be written.

use crate::node::QueryRoute;
use crate::page::Route;

pub const ROUTES: &[Route] = &[];
pub const QUERIES: &[QueryRoute] = &[];
