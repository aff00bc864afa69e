//! Keeps the quotas of a node's roles in step with the metadata.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::context::NodeContext;
use ottla_base::common::lock;
use ottla_base::env::Env;
use ottla_config::BrokerConfig;
use ottla_metadata::{MetadataDelta, Publisher};
use ottla_security::quota::{
    AddressQuotas, ClientQuotas, ConnectionRates, QuotaEntity, QuotaKey, QuotaSettings, QuotaTable,
    Windows,
};

/// The memory for what the clients of one role have used, unless the ceiling allows less.
const USAGE_BYTES_MAX: u64 = 64 << 20;

/// The broker's quotas, which follow `publisher` from now on.
pub fn for_broker(context: &NodeContext, publisher: &Publisher) -> Arc<ClientQuotas> {
    use QuotaKey::{ConsumerByteRate, ProducerByteRate, RequestPercentage};
    for_role(context, publisher, &[ProducerByteRate, ConsumerByteRate, RequestPercentage])
}

/// The controller's quotas, which follow `publisher` from now on.
pub fn for_controller(context: &NodeContext, publisher: &Publisher) -> Arc<ClientQuotas> {
    use QuotaKey::{ControllerMutationRate, RequestPercentage};
    // The request time of both roles would have the same labels.
    match context.config.node.has_broker_role() {
        true => for_role(context, publisher, &[ControllerMutationRate]),
        false => for_role(context, publisher, &[ControllerMutationRate, RequestPercentage]),
    }
}

fn for_role(
    context: &NodeContext,
    publisher: &Publisher,
    gauges: &'static [QuotaKey],
) -> Arc<ClientQuotas> {
    let keys = &context.config.quota;
    let share = context.budget.ceiling_bytes.map_or(USAGE_BYTES_MAX, |ceiling| ceiling / 64);
    let settings = QuotaSettings {
        windows: windows(keys.quota_window_num, keys.quota_window_size_seconds),
        mutation_windows: windows(
            keys.controller_quota_window_num,
            keys.controller_quota_window_size_seconds,
        ),
        usage_bytes_max: share.min(USAGE_BYTES_MAX) as usize,
    };
    let quotas = Arc::new(ClientQuotas::new(settings, context.env.clock.clone()));
    let configured = quotas.clone();
    publisher.subscribe(move |delta: &MetadataDelta| {
        if !delta.after.quotas().is_clone_of(delta.before.quotas()) {
            configured.configure(delta.after.quotas().clone());
        }
    });
    let scraped = quotas.clone();
    context.metrics.on_scrape(move |page| scraped.put_gauges(gauges, page));
    quotas
}

/// The rates of new connections, without any quota until [`track_addresses`] is subscribed.
pub fn connection_rates(config: &BrokerConfig) -> Arc<ConnectionRates> {
    let keys = &config.quota;
    Arc::new(ConnectionRates::new(windows(keys.quota_window_num, keys.quota_window_size_seconds)))
}

/// A subscriber that gives `rates` the quotas of addresses.
pub fn track_addresses(
    rates: Arc<ConnectionRates>,
    env: Env,
) -> impl Fn(&MetadataDelta) + Send + Sync + use<> {
    let latest_offset = Arc::new(Mutex::new(0));
    move |delta| {
        let (before, after) = (delta.before.quotas(), delta.after.quotas());
        if after.is_clone_of(before) || after.addresses().eq(before.addresses()) {
            return;
        }
        let (mut quotas, hosts) = address_quotas(after);
        let offset = delta.after.end_offset;
        *lock(&latest_offset) = offset;
        rates.configure(quotas.clone());
        if hosts.is_empty() {
            return;
        }
        // A slow name server must not hold up the metadata.
        let (rates, latest_offset, net) = (rates.clone(), latest_offset.clone(), env.net.clone());
        drop(env.tasks.spawn_blocking(move || {
            for HostQuota { host, per_second } in hosts {
                let addresses = net.resolve(&host, 0).inspect_err(|error| {
                    tracing::warn!(?host, %error, "a host with a connection_creation_rate is unknown");
                });
                for address in addresses.into_iter().flatten() {
                    quotas.by_address.entry(address.ip().to_canonical()).or_insert(per_second);
                }
            }
            let latest_offset = lock(&latest_offset);
            if *latest_offset == offset {
                rates.configure(quotas);
            }
        }));
    }
}

/// The quota of a host name, which Kafka accepts in place of an address.
struct HostQuota {
    host: Arc<str>,
    per_second: f64,
}

fn address_quotas(table: &QuotaTable) -> (AddressQuotas, Vec<HostQuota>) {
    let mut quotas = AddressQuotas::default();
    let mut hosts = Vec::new();
    for (entity, values) in table.addresses() {
        let Some(per_second) = values.get(QuotaKey::ConnectionCreationRate) else { continue };
        let QuotaEntity::Ip(Some(host)) = entity else {
            quotas.default = Some(per_second);
            continue;
        };
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => _ = quotas.by_address.insert(address.to_canonical(), per_second),
            Err(_) => hosts.push(HostQuota { host: host.clone(), per_second }),
        }
    }
    (quotas, hosts)
}

fn windows(count: i32, size_seconds: i32) -> Windows {
    Windows { count: count as u32, size: Duration::from_secs(size_seconds as u64) }
}
