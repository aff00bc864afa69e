//! A broker's settings with their sources, as DescribeConfigs tells them to the user.

use askama::Template;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use serde::{Deserialize, Serialize};

use crate::page::{PageResult, Route};
use crate::params::Pager;
use crate::query::{Query, QueryRoute};
use crate::text::{NumberText, wire};
use crate::topics::{setting_meaning, source_name};
use crate::visit::Visit;
use crate::{PageError, Params};
use ottla_base::common::{BrokerId, CompactSort};
use ottla_metadata::ConfigResourceType;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_security::{AclOperation, Resource};

pub const ROUTES: &[Route] = &[Route::get("broker-settings", show)];
pub const QUERIES: &[QueryRoute] = &[QueryRoute::of::<SettingsQuery>()];

#[derive(Serialize, Deserialize)]
struct SettingsQuery;

#[derive(Serialize, Deserialize)]
struct Setting {
    name: String,
    /// DescribeConfigs leaves out that of a secret.
    value: Option<String>,
    is_secret: bool,
    needs_restart: bool,
    /// The number of a `ConfigSource`.
    source: i8,
    doc: String,
    /// What other sources and names say of the same setting, the strongest first.
    synonyms: Vec<Synonym>,
}

#[derive(Serialize, Deserialize)]
struct Synonym {
    name: String,
    value: String,
    source: i8,
}

impl Synonym {
    fn source_name(&self) -> &'static str {
        source_name(self.source).unwrap_or("default")
    }
}

impl Setting {
    fn new(entry: &DescribeConfigsResourceResult) -> Self {
        let others = entry
            .synonyms
            .iter()
            .filter(|it| it.name != entry.name || it.source != entry.config_source);
        let synonyms = others.filter_map(|it| {
            Some(Synonym {
                name: it.name.to_string(),
                value: it.value.as_ref()?.to_string(),
                source: it.source,
            })
        });
        Self {
            name: entry.name.to_string(),
            value: entry.value.as_deref().map(str::to_owned),
            is_secret: entry.is_sensitive,
            needs_restart: entry.read_only,
            source: entry.config_source,
            doc: entry.documentation.as_deref().unwrap_or_default().replace('`', ""),
            synonyms: synonyms.collect(),
        }
    }

    fn source_name(&self) -> Option<&'static str> {
        source_name(self.source)
    }

    fn meaning(&self) -> Option<String> {
        setting_meaning(&self.name, self.value.as_ref()?)
    }
}

impl Query for SettingsQuery {
    const NAME: &'static str = "broker-settings";
    type Answer = Vec<Setting>;

    fn answer(&self, visit: &Visit) -> PageResult<Vec<Setting>> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(ConfigResourceType::Broker as i8)
            .with_resource_name(wire(&visit.broker().id.to_string()))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource])
            .with_include_synonyms(true)
            .with_include_documentation(true);
        let result = visit.send(&request, 4)?.results.pop().unwrap_or_default();
        PageError::check(result.error_code, result.error_message.as_deref())?;
        Ok(result.configs.iter().map(Setting::new).collect())
    }
}

#[derive(Template)]
#[template(path = "broker_settings.html")]
struct SettingsPage<'a> {
    params: &'a Params,
    id: BrokerId,
    ids: Vec<BrokerId>,
    settings: Vec<Setting>,
    pager: Pager,
}

fn show(visit: &Visit) -> PageResult {
    visit.require(AclOperation::DescribeConfigs, Resource::Cluster)?;
    let params = &visit.params;
    let id = params.number("node")?.map_or(visit.broker().id, BrokerId);
    let ids = Vec::from_iter(visit.image().brokers().map(|it| it.id));
    if !ids.contains(&id) {
        return Err(PageError::not_found(format!(
            "There is no broker {id}. See Cluster for those that there are."
        )));
    }
    let mut settings = visit.ask(id, &SettingsQuery)?;
    let is_wanted = params.name_filter();
    settings.retain(|it| is_wanted(&it.name));
    settings.compact_sort_by(|a, b| a.source.cmp(&b.source).then_with(|| a.name.cmp(&b.name)));
    let pager = params.paginate(&mut settings);
    visit.page(
        &format!("Settings of broker {id}"),
        &SettingsPage { params, id, ids, settings, pager },
    )
}
