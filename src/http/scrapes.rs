//! Pages of metrics are made one at a time. With many partitions a page takes long, and a thread
//! cannot be called back: scrapers that time out and ask again would pile up threads and work.

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use bytes::Bytes;
use tokio::sync::Mutex;
use tokio::task::JoinError;

use crate::env::Tasks;
use crate::telemetry::Metrics;

pub struct MetricsRenderer {
    metrics: Arc<Metrics>,
    tasks: Tasks,
    /// Held by the thread that makes a page, even if its scraper has gone.
    render_lock: Arc<Mutex<()>>,
    /// The page that has not been begun yet, which all who are waiting will share.
    next_page: ArcSwap<OnceLock<Bytes>>,
}

impl MetricsRenderer {
    pub fn new(metrics: Arc<Metrics>, tasks: Tasks) -> Self {
        Self { metrics, tasks, render_lock: Arc::default(), next_page: ArcSwap::default() }
    }

    /// A page that was begun after this call. It is not made on the control runtime: with a hundred
    /// thousand partitions the controller would stand still for a second at each scrape.
    pub async fn render(&self) -> Result<Bytes, JoinError> {
        let page = self.next_page.load_full();
        let turn = self.render_lock.clone().lock_owned().await;
        if let Some(text) = page.get() {
            return Ok(text.clone());
        }
        self.next_page.store(Arc::default());
        let metrics = self.metrics.clone();
        let work = move || {
            let _turn = turn;
            page.get_or_init(|| metrics.render().into()).clone()
        };
        self.tasks.spawn_blocking(work).await
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};
    use std::time::Duration;

    use super::*;
    use crate::telemetry::ScrapedMetric;

    #[tokio::test]
    async fn waiting_scrapes_share_one_fresh_page_and_cancelled_scrapes_render_none() {
        let scrapes = MetricsRenderer::new(Arc::default(), Tasks::current());
        let ((release, held), mut pages) = (std::sync::mpsc::channel::<()>(), 0);
        scrapes.metrics.on_scrape(move |page| {
            // The time runs out only if the page is made on the runtime's own thread.
            let _ = held.recv_timeout(Duration::from_secs(60));
            pages += 1;
            page.put(ScrapedMetric::Leaders, pages);
        });
        let ask = |_| {
            let mut page = Box::pin(scrapes.render());
            assert!(page.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            page
        };
        (0..20).map(ask).for_each(drop);
        let waiting: Vec<_> = (0..5).map(ask).collect();
        drop(release);
        let text =
            |page: Result<Bytes, JoinError>| String::from_utf8(page.unwrap().into()).unwrap();
        for page in waiting {
            assert!(text(page.await).contains("leadercount 2\n"));
        }
        assert!(text(scrapes.render().await).contains("leadercount 3\n"));
    }
}
