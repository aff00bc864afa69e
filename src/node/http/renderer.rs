//! Renders one metrics page at a time.
//!
//! With many partitions rendering is slow, and blocking work cannot be cancelled. Scrapers that
//! time out and retry would otherwise pile up threads.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use tokio::sync::Mutex;
use tokio::task::JoinError;

use super::MetricsSource;
use ottla_base::env::Tasks;
use ottla_base::telemetry::{MetricsDetail, Scrape};

pub struct MetricsRenderer {
    metrics: MetricsSource,
    detail: MetricsDetail,
    tasks: Tasks,
    /// Held until rendering finishes, even if the scraper has disconnected.
    render_lock: Arc<Mutex<()>>,
    /// The page whose rendering has not started yet. All waiting scrapes share it.
    next_page: ArcSwap<OnceLock<Arc<Scrape>>>,
}

impl MetricsRenderer {
    pub fn new(metrics: MetricsSource, detail: MetricsDetail, tasks: Tasks) -> Self {
        Self { metrics, detail, tasks, render_lock: Arc::default(), next_page: ArcSwap::default() }
    }

    /// Returns a page whose rendering started after this call.
    ///
    /// Rendering runs on the blocking pool. On the control runtime, a scrape of 100 000 partitions
    /// would stall the controller.
    pub async fn render(&self) -> Result<Arc<Scrape>, JoinError> {
        let page = self.next_page.load_full();
        let guard = self.render_lock.clone().lock_owned().await;
        if let Some(scrape) = page.get() {
            return Ok(scrape.clone());
        }
        self.next_page.store(Arc::default());
        let (metrics, detail) = (self.metrics.clone(), self.detail);
        let work = move || {
            let _guard = guard;
            page.get_or_init(|| metrics(detail).into()).clone()
        };
        self.tasks.spawn_blocking(work).await
    }
}

/// Responds with `page`. The text of a piece exists only from when the connection has room for it.
pub fn stream_page(page: Arc<Scrape>) -> Response {
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    let length = [(header::CONTENT_LENGTH, page.size_bytes())];
    let pieces = (0..).map_while(move |index| page.render_piece(index)).map(Ok::<_, Infallible>);
    (content_type, length, Body::from_stream(futures_util::stream::iter(pieces))).into_response()
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};
    use std::time::Duration;

    use super::*;
    use ottla_base::telemetry::{Metrics, ScrapedMetric};

    #[tokio::test]
    async fn waiting_scrapes_share_one_fresh_page_and_cancelled_scrapes_render_none() {
        let metrics = Metrics::new();
        let (release, blocker) = std::sync::mpsc::channel::<()>();
        let mut pages = 0;
        metrics.on_scrape(move |page| {
            // This times out only if the page is rendered on the runtime's own thread.
            let _ = blocker.recv_timeout(Duration::from_secs(60));
            pages += 1;
            page.put(ScrapedMetric::Leaders, pages);
        });
        let source = Arc::new(move |detail| metrics.scrape(detail));
        let renderer = MetricsRenderer::new(source, MetricsDetail::All, Tasks::current());
        let start_scrape = |_| {
            let mut page = Box::pin(renderer.render());
            assert!(page.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            page
        };
        (0..20).map(start_scrape).for_each(drop);
        let waiting: Vec<_> = (0..5).map(start_scrape).collect();
        drop(release);
        let text = |page: Result<Arc<Scrape>, JoinError>| page.unwrap().render();
        for page in waiting {
            assert!(text(page.await).contains("leadercount 2\n"));
        }
        assert!(text(renderer.render().await).contains("leadercount 3\n"));
    }
}
