//! Allocates ports before a broker starts, so that Kafka and Ottla can be configured the same way.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// Lies below the ephemeral port range. `OTTLA_COMPAT_PORTS=FIRST-LAST` overrides it.
const DEFAULT_RANGE: (u16, u16) = (20000, 29999);

static NEXT_INDEX: AtomicU32 = AtomicU32::new(0);

/// Returns a port that is currently unused. Ports do not repeat until the range wraps around.
pub fn find_free() -> Result<u16, String> {
    find_consecutive(1)
}

/// Returns the first of `run` consecutive ports that are currently unused.
pub fn find_consecutive(run: u16) -> Result<u16, String> {
    let (first, last) = port_range()?;
    let count = u32::from(last - first) + 1;
    // Concurrent runs start at different points of the range.
    let start = std::process::id().wrapping_mul(37) % count;
    for _ in 0..count {
        let step = NEXT_INDEX.fetch_add(run.into(), Ordering::Relaxed);
        let port = first + ((start + step) % count) as u16;
        let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        if last - port >= run - 1 && (port..=port + (run - 1)).all(is_free) {
            return Ok(port);
        }
    }
    Err(format!("no free port between {first} and {last}"))
}

pub fn port_range() -> Result<(u16, u16), String> {
    let Ok(text) = std::env::var("OTTLA_COMPAT_PORTS") else { return Ok(DEFAULT_RANGE) };
    let parsed = text.split_once('-').and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
    let range = parsed.filter(|(first, last)| first <= last);
    range.ok_or(format!("OTTLA_COMPAT_PORTS is `{text}`; expected FIRST-LAST, such as 20000-29999"))
}
