//! What forms and pages reserve under the memory ceiling before they use it.

use std::fmt;

use askama::DynTemplate;
use bytes::Bytes;

use crate::PageError;
use crate::page::PageResult;
use ottla_base::env::{Headroom, Reservation, Shortage};

/// Ordinary pages fit in this, so the console can still tell that a node is short of memory. The
/// turns and the connections bound how many there are.
const FREE_BYTES: usize = 128 << 10;

/// The default has no limit.
#[derive(Clone, Default)]
pub struct PageMemory {
    pub(crate) headroom: Headroom,
    /// How many nodes share the process's ceiling.
    pub(crate) node_count: usize,
}

impl PageMemory {
    pub fn reserve(&self, bytes: usize) -> PageResult<Reservation> {
        let mut reservation = self.headroom.reservation(self.node_count);
        resize(&mut reservation, bytes)?;
        Ok(reservation)
    }

    /// The text stays reserved until it has been sent.
    pub(crate) fn render(&self, template: &dyn DynTemplate) -> PageResult<Bytes> {
        let mut page =
            ReservedText { text: String::new(), reservation: self.reserve(0)?, failure: None };
        if template.dyn_render_into(&mut page).is_err() {
            let message = "This page cannot be rendered, which is a bug.".to_owned();
            return Err(page.failure.unwrap_or(PageError { status: 500, message }));
        }
        Ok(Bytes::from_owner(page))
    }
}

pub fn resize(reservation: &mut Reservation, bytes: usize) -> PageResult<()> {
    reservation.resize(bytes.saturating_sub(FREE_BYTES)).map_err(|shortage| {
        PageError::unavailable(match shortage {
            Shortage::Contention => "Other pages are using the memory that this needs. Try again in a moment.",
            Shortage::Ceiling => "This needs more memory than the node's ceiling leaves. Raise ottla.memory.max.bytes or the limit of its container.",
        })
    })
}

struct ReservedText {
    text: String,
    reservation: Reservation,
    failure: Option<PageError>,
}

impl fmt::Write for ReservedText {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let length = self.text.len() + more.len();
        if length > self.text.capacity() {
            let capacity = (length + length / 4).next_multiple_of(FREE_BYTES / 8);
            if let Err(error) = resize(&mut self.reservation, capacity) {
                self.failure = Some(error);
                return Err(fmt::Error);
            }
            self.text.reserve_exact(capacity - self.text.len());
        }
        self.text.push_str(more);
        Ok(())
    }
}

impl AsRef<[u8]> for ReservedText {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::env::Env;

    use super::*;

    fn render(memory: &PageMemory, bytes: usize) -> Result<Bytes, String> {
        memory.render(&PageError::invalid("x".repeat(bytes))).map_err(|error| error.message)
    }

    #[tokio::test]
    async fn a_large_page_is_reserved_until_it_is_dropped_and_a_small_one_is_free() {
        let with_limit = |bytes| PageMemory {
            headroom: Headroom::new(Env::simulated(0), bytes, || 0),
            node_count: 1,
        };
        let memory = with_limit(1 << 20);
        let first = render(&memory, 800_000).unwrap();
        assert!(render(&memory, 800_000).unwrap_err().contains("Other pages"));
        drop(first);
        assert!(render(&memory, 800_000).is_ok());
        assert!(render(&memory, 2_000_000).unwrap_err().contains("ceiling"));
        assert!(render(&with_limit(0), 50_000).is_ok());
    }
}
