//! The ACLs, the SCRAM users and the quotas.

use askama::Template;

use crate::page::{PageResult, Route};
use crate::params::Pager;
use crate::text::NumberText;
use crate::visit::Visit;
use crate::{PageError, Params, memory};
use ottla_base::common::CompactSort;
use ottla_base::env::Reservation;
use ottla_protocol::messages::{DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest};
use ottla_security::{AclOperation, Resource};

pub const ROUTES: &[Route] = &[Route::get("access", show)];

/// A cell's memory besides its text.
const CELL_BYTES: usize = 64;

/// The rows that pass the filter, with their memory.
struct Rows<'a> {
    is_wanted: &'a dyn Fn(&str) -> bool,
    list: Vec<Vec<String>>,
    size_bytes: usize,
    reservation: Reservation,
}

impl Rows<'_> {
    fn extend(&mut self, rows: impl Iterator<Item = Vec<String>>) -> PageResult<()> {
        for row in rows.filter(|row| row.iter().any(|cell| (self.is_wanted)(cell))) {
            self.size_bytes += row.iter().map(|cell| CELL_BYTES + cell.len()).sum::<usize>();
            memory::resize(&mut self.reservation, self.size_bytes)?;
            self.list.push(row);
        }
        Ok(())
    }
}

struct Tab {
    key: &'static str,
    name: &'static str,
    columns: &'static [&'static str],
    right: AclOperation,
    rows: fn(&Visit, &mut Rows<'_>) -> PageResult<()>,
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
        command: "configs --alter --user alice --add-config-file alice.scram",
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
    let is_wanted = &params.name_filter();
    let mut found =
        Rows { is_wanted, list: Vec::new(), size_bytes: 0, reservation: visit.reserve(0)? };
    (tab.rows)(visit, &mut found)?;
    let mut rows = found.list;
    rows.compact_sort_by(Ord::cmp);
    let (pager, has_authorizer) = (params.paginate(&mut rows), visit.node.authorizer.is_some());
    let address = crate::topics::Example::new(visit).map(|it| it.address).unwrap_or_default();
    let is_open_without_acl = visit.broker().config.load().security.allow_everyone_if_no_acl_found;
    visit.page(
        tab.name,
        &AccessPage { params, tab, rows, pager, address, has_authorizer, is_open_without_acl },
    )
}

fn acls(visit: &Visit, rows: &mut Rows<'_>) -> PageResult<()> {
    rows.extend(visit.image().acls().iter().map(|(_, acl)| {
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
    }))
}

fn users(visit: &Visit, rows: &mut Rows<'_>) -> PageResult<()> {
    let response =
        visit.send(&DescribeUserScramCredentialsRequest::default().with_users(None), 0)?;
    PageError::check(response.error_code, response.error_message.as_deref())?;
    rows.extend(response.results.iter().flat_map(|user| {
        user.credential_infos.iter().map(|it| {
            let mechanism = if it.mechanism == 1 { "SCRAM-SHA-256" } else { "SCRAM-SHA-512" };
            vec![user.user.to_string(), mechanism.to_owned(), it.iterations.count_text()]
        })
    }))
}

fn quotas(visit: &Visit, rows: &mut Rows<'_>) -> PageResult<()> {
    let response = visit.send(&DescribeClientQuotasRequest::default(), 1)?;
    PageError::check(response.error_code, response.error_message.as_deref())?;
    rows.extend(response.entries.iter().flatten().flat_map(|entry| {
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
    }))
}
