//! The ACLs, the SCRAM users and the quotas.

use askama::Template;

use crate::page::{PageResult, Route};
use crate::params::Pager;
use crate::text::NumberText;
use crate::visit::Visit;
use crate::{PageError, Params};
use ottla_protocol::messages::{DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest};
use ottla_security::{AclOperation, Resource};

pub const ROUTES: &[Route] = &[Route::get("access", show)];

struct Tab {
    key: &'static str,
    name: &'static str,
    columns: &'static [&'static str],
    right: AclOperation,
    rows: fn(&Visit) -> PageResult<Vec<Vec<String>>>,
    /// How to add a row, without the address of the broker.
    command: &'static str,
}

const TABS: &[Tab] = &[
    Tab {
        key: "",
        name: "ACLs",
        columns: &["Principal", "Permission", "Operation", "Resource", "Name", "Pattern", "Host"],
        right: AclOperation::Describe,
        rows: acls,
        command: "acls --add --allow-principal User:alice --producer --topic orders",
    },
    Tab {
        key: "users",
        name: "SCRAM users",
        columns: &["User", "Mechanism", "Iterations"],
        right: AclOperation::Describe,
        rows: users,
        command: "configs --alter --user alice --add-config 'SCRAM-SHA-256=[password=…]'",
    },
    Tab {
        key: "quotas",
        name: "Quotas",
        columns: &["Applies to", "Quota", "Limit"],
        right: AclOperation::DescribeConfigs,
        rows: quotas,
        command: "configs --alter --user alice --add-config producer_byte_rate=1048576",
    },
];

#[derive(Template)]
#[template(path = "access.html")]
struct AccessPage<'a> {
    params: &'a Params,
    tab: &'a Tab,
    rows: Vec<Vec<String>>,
    pager: Pager,
    address: String,
    has_authorizer: bool,
    is_open_without_acl: bool,
}

fn show(visit: &Visit) -> PageResult {
    let params = &visit.params;
    let tab = TABS.iter().find(|tab| tab.key == params.get("tab")).unwrap_or(&TABS[0]);
    visit.require(tab.right, Resource::Cluster)?;
    let (mut rows, is_wanted) = ((tab.rows)(visit)?, params.name_filter());
    rows.retain(|row| row.iter().any(|cell| is_wanted(cell)));
    rows.sort();
    let (pager, has_authorizer) = (params.paginate(&mut rows), visit.node.authorizer.is_some());
    let address = crate::topics::Example::new(visit).map(|it| it.address).unwrap_or_default();
    let is_open_without_acl = visit.broker().config.load().security.allow_everyone_if_no_acl_found;
    visit.page(
        tab.name,
        &AccessPage { params, tab, rows, pager, address, has_authorizer, is_open_without_acl },
    )
}

fn acls(visit: &Visit) -> PageResult<Vec<Vec<String>>> {
    Ok(Vec::from_iter(visit.image().acls().iter().map(|(_, acl)| {
        let cells: [&dyn std::fmt::Display; 7] = [
            &acl.principal,
            &acl.permission,
            &acl.operation,
            &acl.resource_type,
            &acl.resource_name,
            &acl.pattern_type,
            &acl.host,
        ];
        cells.map(ToString::to_string).into()
    })))
}

fn users(visit: &Visit) -> PageResult<Vec<Vec<String>>> {
    let response =
        visit.send(&DescribeUserScramCredentialsRequest::default().with_users(None), 0)?;
    PageError::check(response.error_code, response.error_message.as_deref())?;
    Ok(Vec::from_iter(response.results.iter().flat_map(|user| {
        user.credential_infos.iter().map(|it| {
            let mechanism = if it.mechanism == 1 { "SCRAM-SHA-256" } else { "SCRAM-SHA-512" };
            vec![user.user.to_string(), mechanism.to_owned(), it.iterations.count_text()]
        })
    })))
}

fn quotas(visit: &Visit) -> PageResult<Vec<Vec<String>>> {
    let response = visit.send(&DescribeClientQuotasRequest::default(), 1)?;
    PageError::check(response.error_code, response.error_message.as_deref())?;
    Ok(Vec::from_iter(response.entries.iter().flatten().flat_map(|entry| {
        let parts = entry.entity.iter().map(|it| {
            format!("{} {}", it.entity_type, it.entity_name.as_deref().unwrap_or("(default)"))
        });
        let entity = Vec::from_iter(parts).join(", ");
        entry.values.iter().map(move |quota| {
            let limit = match quota.key.ends_with("byte_rate") {
                true => format!("{}/s", (quota.value as i64).bytes_text()),
                false => quota.value.to_string(),
            };
            vec![entity.clone(), quota.key.to_string(), limit]
        })
    })))
}
