//! The quotas' throttle times. A client's connection would pause, but a page that did so would hold
//! a thread, a turn and memory. So it goes on, and the user's next pages are refused instead.

use std::sync::{Arc, Mutex};

use crate::PageError;
use crate::page::PageResult;
use ottla_base::common::lock;
use ottla_base::env::Instant;
use ottla_protocol::api::ApiKey;

/// It has at most one entry for each user and API.
#[derive(Default)]
pub struct Throttles(Mutex<Vec<Throttle>>);

pub struct Throttle {
    pub user: Arc<str>,
    pub api: ApiKey,
    pub start: Instant,
    pub end: Instant,
}

impl Throttles {
    pub fn add(&self, new: Throttle) {
        let mut throttles = lock(&self.0);
        throttles.retain(|it| it.end > new.start);
        match throttles.iter_mut().find(|it| it.user == new.user && it.api == new.api) {
            Some(running) => running.end = running.end.max(new.end),
            None => throttles.push(new),
        }
    }

    /// A visit that began before the throttle may finish, or one that needs two requests never would.
    pub fn check(&self, user: &str, api: ApiKey, visit_start: Instant) -> PageResult<()> {
        let throttles = lock(&self.0);
        let own = throttles.iter().find(|it| *it.user == *user && it.api == api);
        match own.filter(|it| it.start < visit_start && visit_start < it.end) {
            Some(throttle) => Err(PageError::throttled(throttle.end - visit_start)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_throttle_refuses_only_the_later_visits_of_its_user_and_api() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let throttles = Throttles::default();
        let api = ApiKey::Fetch;
        throttles.add(Throttle { user: "ann".into(), api, start: at(10), end: at(20) });
        throttles.add(Throttle { user: "ann".into(), api, start: at(12), end: at(13) });
        let is_refused = |seconds| throttles.check("ann", api, at(seconds)).is_err();
        assert_eq!([9, 11, 19, 20].map(is_refused), [false, true, true, false]);
        assert!(throttles.check("bob", api, at(15)).is_ok());
        assert!(throttles.check("ann", ApiKey::Produce, at(15)).is_ok());
    }
}
