//! Request metrics per API key. Every request and error code is counted. Times and sizes are only
//! sampled, because reading the clock costs more than all the counting together.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use ottla_base::common::{Sharded, ShardedCounter, lock};
use ottla_base::env::{Clock, Instant};
use ottla_base::telemetry::{Distribution, MetricsPage, ScrapedMetric};
use ottla_net::PeerPurpose;
use ottla_protocol::api::{self, ApiKey};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::error_codes::ErrorCodes;
use ottla_protocol::header::RequestHeader;

/// Requests of one key and version that are further apart than this are all sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The number of requests at the start of a burst that are all sampled.
const BURST_SAMPLES: u64 = 64;
/// At least one in this many requests is sampled. It is prime so that clients that alternate are
/// all sampled.
const STRIDE_MAX: u64 = 127;
/// A request is counted before its body is decoded, so its client id tells who sends it.
const FOLLOWERS: [PeerPurpose; 3] =
    [PeerPurpose::ReplicaFetcher, PeerPurpose::ReplicaRepair, PeerPurpose::Observer];

pub struct RequestCounters {
    /// Indexed by API key. The requests of Fetch are only those of consumers.
    apis: Vec<ApiCounters>,
    follower_fetches: ApiCounters,
    /// The samples of both kinds of Fetch.
    fetch_samples: Mutex<RequestDistributions>,
}

/// What Kafka reports the requests by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    Api(ApiKey),
    FollowerFetch,
}

impl RequestKind {
    #[inline]
    pub fn of(header: &RequestHeader) -> Self {
        let is_follower = |id: &str| FOLLOWERS.iter().any(|it| it.client_id() == id);
        match header.key {
            ApiKey::Fetch if header.client_id.as_deref().is_some_and(is_follower) => {
                Self::FollowerFetch
            }
            key => Self::Api(key),
        }
    }
}

#[derive(Default)]
struct ApiCounters {
    /// Indexed by API version. Each thread counts and samples its own requests.
    versions: Vec<OnceLock<Sharded<VersionCounters>>>,
    successes: ShardedCounter,
    /// The count per error code, excluding NONE.
    errors: Mutex<BTreeMap<i16, u64>>,
    samples: Mutex<RequestDistributions>,
}

#[derive(Default)]
struct VersionCounters {
    requests: AtomicU64,
    /// The sequence number of the next request to sample.
    next_sample: AtomicU64,
    last_sample: Mutex<LastSample>,
}

#[derive(Default)]
struct LastSample {
    request_number: u64,
    taken_at: Instant,
    /// The number of samples taken in the current burst.
    burst: u64,
}

#[derive(Default, Clone)]
struct RequestDistributions {
    total_us: Distribution,
    local_us: Distribution,
    remote_us: Distribution,
    bytes: Distribution,
}

/// A request that is being timed.
#[derive(Debug, Clone, Copy)]
pub struct RequestSample {
    /// The number of requests that this sample represents.
    weight: u64,
    started_at: Instant,
}

/// The size and timestamps of a sampled request.
pub struct RequestMeasurement {
    pub body_bytes: usize,
    /// The time at which the request completed or first had to wait.
    pub local_end: Instant,
    pub end: Instant,
}

impl Default for RequestCounters {
    fn default() -> Self {
        let (mut apis, mut follower_fetches) = (Vec::new(), ApiCounters::default());
        for spec in api::supported_apis() {
            let versions = || (0..=spec.max_version).map(|_| OnceLock::new()).collect();
            apis.resize_with(spec.key as usize, ApiCounters::default);
            apis.push(ApiCounters { versions: versions(), ..ApiCounters::default() });
            if spec.key == ApiKey::Fetch {
                follower_fetches.versions = versions();
            }
        }
        Self { apis, follower_fetches, fetch_samples: Mutex::default() }
    }
}

impl RequestCounters {
    #[inline]
    fn of(&self, kind: RequestKind) -> Option<&ApiCounters> {
        match kind {
            RequestKind::Api(key) => self.apis.get(key as usize),
            RequestKind::FollowerFetch => Some(&self.follower_fetches),
        }
    }

    /// Counts a request of a supported version. Returns a sample if the request should be timed.
    #[inline]
    pub fn count(&self, kind: RequestKind, version: i16, clock: &Clock) -> Option<RequestSample> {
        let shards = self.of(kind)?.versions.get(version as usize)?;
        let counters = shards.get_or_init(Sharded::default).local();
        let number = counters.requests.fetch_add(1, Relaxed) + 1;
        if number < counters.next_sample.load(Relaxed) {
            return None;
        }
        counters.take_sample(number, clock.now())
    }

    /// Counts the error codes of a response. Returns whether any is not NONE.
    pub fn count_errors(&self, key: ApiKey, version: i16, response: &impl ErrorCodes) -> bool {
        let Some(counters) = self.apis.get(key as usize) else { return false };
        let (mut successes, mut has_error) = (0, false);
        response.error_codes(version, &mut |code| match code {
            0 => successes += 1,
            _ => {
                has_error = true;
                counters.count_error(code);
            }
        });
        counters.successes.inc_by(successes);
        has_error
    }

    pub fn record(
        &self,
        kind: RequestKind,
        sample: RequestSample,
        measurement: &RequestMeasurement,
    ) {
        let Some(counters) = self.of(kind) else { return };
        lock(&counters.samples).record(sample, measurement);
        if matches!(kind, RequestKind::Api(ApiKey::Fetch) | RequestKind::FollowerFetch) {
            lock(&self.fetch_samples).record(sample, measurement);
        }
    }

    pub fn report_metrics(&self, page: &mut MetricsPage) {
        for spec in api::supported_apis() {
            let (counters, name) = (&self.apis[spec.key as usize], spec.key.name());
            counters.report_errors(page, name);
            let mut report = |name, parts: &[&ApiCounters], samples| {
                report_requests(page, name, spec.min_version, parts, samples)
            };
            if spec.key == ApiKey::Fetch {
                let followers = &self.follower_fetches;
                report(name, &[counters, followers], &self.fetch_samples);
                report("FetchConsumer", &[counters], &counters.samples);
                report("FetchFollower", &[followers], &followers.samples);
            } else {
                report(name, &[counters], &counters.samples);
            }
        }
    }
}

impl RequestDistributions {
    fn record(
        &mut self,
        RequestSample { weight, started_at }: RequestSample,
        measurement: &RequestMeasurement,
    ) {
        let micros = |from: Instant, to: Instant| (to - from).as_micros() as u64;
        let now = measurement.end.0;
        self.total_us.record(micros(started_at, measurement.end), weight, now);
        self.local_us.record(micros(started_at, measurement.local_end), weight, now);
        self.remote_us.record(micros(measurement.local_end, measurement.end), weight, now);
        self.bytes.record(measurement.body_bytes as u64, weight, now);
    }
}

impl VersionCounters {
    /// Takes a sample and schedules the next one. The stride grows slowly and shrinks at once.
    #[cold]
    fn take_sample(&self, number: u64, now: Instant) -> Option<RequestSample> {
        let mut last = lock(&self.last_sample);
        if number < self.next_sample.load(Relaxed) {
            // Another thread has taken this sample meanwhile.
            return None;
        }
        let requests = number - last.request_number;
        let gap_us = (now - last.taken_at).as_micros().max(1) as u64;
        let per_interval = requests * SAMPLE_INTERVAL.as_micros() as u64 / gap_us;
        let burst = if per_interval > 1 { last.burst + 1 } else { 0 };
        let stride = per_interval.min(burst.saturating_sub(BURST_SAMPLES)).clamp(1, STRIDE_MAX);
        self.next_sample.store(number + stride, Relaxed);
        *last = LastSample { request_number: number, taken_at: now, burst };
        Some(RequestSample { weight: requests, started_at: now })
    }
}

impl ApiCounters {
    #[cold]
    fn count_error(&self, code: i16) {
        *lock(&self.errors).entry(code).or_default() += 1;
    }

    fn report_errors(&self, page: &mut MetricsPage, request: &str) {
        let errors = lock(&self.errors).clone();
        for (code, count) in errors.into_iter().chain([(0, self.successes.get())]) {
            if let Ok(code) = ErrorCode::try_from(code) {
                page.put_labelled(ScrapedMetric::Errors, &[code.name(), request], count);
            }
        }
    }
}

/// Reports the sum of `parts`, which are of one API.
fn report_requests(
    page: &mut MetricsPage,
    request: &str,
    first_version: i16,
    parts: &[&ApiCounters],
    samples: &Mutex<RequestDistributions>,
) {
    let mut requests = 0;
    for version in first_version as usize..parts[0].versions.len() {
        let shards =
            parts.iter().filter_map(|it| it.versions[version].get()).flat_map(Sharded::iter);
        let count: u64 = shards.map(|counters| counters.requests.load(Relaxed)).sum();
        page.put_labelled(ScrapedMetric::Requests, &[request, &version.to_string()], count);
        requests += count;
    }
    let samples = lock(samples).clone();
    for (values, per_unit, quantiles, count) in [
        (samples.total_us, 1e3, ScrapedMetric::TotalTime, ScrapedMetric::TotalTimeCount),
        (samples.local_us, 1e3, ScrapedMetric::LocalTime, ScrapedMetric::LocalTimeCount),
        (samples.remote_us, 1e3, ScrapedMetric::RemoteTime, ScrapedMetric::RemoteTimeCount),
        (samples.bytes, 1.0, ScrapedMetric::RequestBytes, ScrapedMetric::RequestBytesCount),
    ] {
        page.put_labelled(count, &[request], requests);
        for (quantile, value) in values.quantiles() {
            page.put_labelled(quantiles, &[quantile, request], value as f64 / per_unit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::telemetry::Metrics;
    use ottla_protocol::messages::LeaveGroupResponse;
    use ottla_protocol::messages::leave_group_response::MemberResponse;

    fn assert_reported(counters: RequestCounters, lines: &[&str]) {
        let metrics = Metrics::new();
        metrics.on_scrape(move |page| counters.report_metrics(page));
        let text = metrics.render();
        for line in lines {
            assert!(text.contains(&format!("kafka_network_requestmetrics_{line}\n")), "{line}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rare_requests_are_all_timed_and_frequent_ones_are_sampled() {
        let counters = RequestCounters::default();
        let clock = Clock::simulated(0);
        let mut sent = 0;
        let mut total_weight = 0;
        let table =
            [(50, 200, 50..=50), (60, 0, 60..=60), (100_000, 0, 787..=900), (300, 200, 173..=300)];
        for (requests, pause_ms, expected) in table {
            let mut samples = Vec::new();
            for _ in 0..requests {
                if pause_ms > 0 {
                    clock.sleep(Duration::from_millis(pause_ms)).await;
                }
                samples.extend(counters.count(RequestKind::Api(ApiKey::Produce), 9, &clock));
            }
            assert!(expected.contains(&samples.len()), "{} of {requests}", samples.len());
            sent += requests;
            total_weight += samples.iter().map(|sample| sample.weight).sum::<u64>();
        }
        assert_eq!(total_weight, sent);
        assert_reported(counters, &[r#"requests_total{request="Produce",version="9"} 100410"#]);
    }

    #[tokio::test(start_paused = true)]
    async fn request_time_is_split_into_local_and_remote_time() {
        let counters = RequestCounters::default();
        let clock = Clock::simulated(0);
        assert!(
            [-1, 999]
                .iter()
                .all(|v| counters.count(RequestKind::Api(ApiKey::Fetch), *v, &clock).is_none())
        );
        let sample = counters.count(RequestKind::Api(ApiKey::Fetch), 12, &clock).unwrap();
        let [local_end, end] = [512, 2_048].map(|us| clock.now() + Duration::from_micros(us));
        counters.record(
            RequestKind::Api(ApiKey::Fetch),
            sample,
            &RequestMeasurement { body_bytes: 90, local_end, end },
        );
        let lines = [
            r#"totaltimems{quantile="0.99",request="FetchConsumer"} 2.048"#,
            r#"localtimems{quantile="0.50",request="Fetch"} 0.512"#,
            r#"remotetimems{quantile="0.50",request="Fetch"} 1.536"#,
            r#"requestbytes{quantile="0.50",request="Fetch"} 90"#,
            r#"totaltimems_count_total{request="Fetch"} 1"#,
        ];
        assert_reported(counters, &lines);
    }

    #[tokio::test(start_paused = true)]
    async fn fetches_are_counted_together_and_by_their_sender() {
        let (counters, clock) = (RequestCounters::default(), Clock::simulated(0));
        for client_id in
            ["app", PeerPurpose::ReplicaFetcher.client_id(), PeerPurpose::Observer.client_id()]
        {
            let client_id = Some(client_id.into());
            let header =
                RequestHeader { key: ApiKey::Fetch, version: 12, correlation_id: 0, client_id };
            counters.count(RequestKind::of(&header), header.version, &clock);
        }
        let lines = [
            r#"requests_total{request="Fetch",version="12"} 3"#,
            r#"requests_total{request="FetchConsumer",version="12"} 1"#,
            r#"requests_total{request="FetchFollower",version="12"} 2"#,
        ];
        assert_reported(counters, &lines);
    }

    #[test]
    fn error_codes_are_counted_at_every_depth_that_the_version_has() {
        let counters = RequestCounters::default();
        let members = [25, 0, 25].map(|code| MemberResponse::default().with_error_code(code));
        let response = LeaveGroupResponse::default().with_members(members.to_vec());
        counters.count_errors(ApiKey::LeaveGroup, 2, &response);
        counters.count_errors(ApiKey::LeaveGroup, 3, &response);
        let lines = [
            r#"errors_total{error="NONE",request="LeaveGroup"} 3"#,
            r#"errors_total{error="UNKNOWN_MEMBER_ID",request="LeaveGroup"} 2"#,
        ];
        assert_reported(counters, &lines);
    }
}
