//! Kafka's metrics of quotas, for each user or client id that is measured.

use super::clients::{ClientQuotas, UsageId};
use super::table::QuotaKey;
use ottla_base::common::CompactSort;
use ottla_base::telemetry::{MetricsPage, ScrapedMetric};

/// Clients choose their ids, so a page lists only this many usages, and no longer names.
const USAGES_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 256;

struct UsageGauges {
    id: UsageId,
    per_second: f64,
    /// The part of the quota that is used.
    load: f64,
    throttle_ms: f64,
    tokens: Option<f64>,
}

impl ClientQuotas {
    /// Adds the usage of the quotas for `keys`, starting with those that are most exhausted.
    pub fn put_gauges(&self, keys: &[QuotaKey], page: &mut MetricsPage) {
        let mut all = Vec::new();
        self.for_each_usage(|id, usage, limit| {
            let name_bytes = id.sharers.user.len().max(id.sharers.client_id.len());
            if keys.contains(&id.key) && name_bytes <= NAME_BYTES_MAX {
                let per_second = usage.rate.measure(limit.windows, limit.now).per_second();
                let has_bucket = id.key == QuotaKey::ControllerMutationRate;
                all.push(UsageGauges {
                    id: id.clone(),
                    per_second,
                    load: per_second / limit.per_second,
                    throttle_ms: usage.average_throttle_ms(limit.now),
                    tokens: has_bucket.then(|| *usage.bucket.refill(limit)),
                });
            }
        });
        all.compact_sort_by(|a, b| b.load.total_cmp(&a.load).then_with(|| a.id.cmp(&b.id)));
        all.iter().take(USAGES_MAX).for_each(|gauges| gauges.put(page));
    }
}

impl UsageGauges {
    fn put(&self, page: &mut MetricsPage) {
        let (resource, metric) = match self.id.key {
            QuotaKey::ProducerByteRate => ("Produce", ScrapedMetric::QuotaByteRate),
            QuotaKey::ConsumerByteRate => ("Fetch", ScrapedMetric::QuotaByteRate),
            QuotaKey::RequestPercentage => ("Request", ScrapedMetric::QuotaRequestTime),
            QuotaKey::ControllerMutationRate => {
                ("ControllerMutation", ScrapedMetric::QuotaMutationRate)
            }
            QuotaKey::ConnectionCreationRate => return,
        };
        let labels = [&*self.id.sharers.client_id, resource, &*self.id.sharers.user];
        page.put_labelled(metric, &labels, self.per_second);
        page.put_labelled(ScrapedMetric::QuotaThrottleTime, &labels, self.throttle_ms);
        if let Some(tokens) = self.tokens {
            page.put_labelled(ScrapedMetric::QuotaTokens, &labels, tokens);
        }
    }
}
