//! The faults and the snapshots of `--test`. The forms go to the process, which outlives its nodes.

use askama::Template;

use crate::page::{PageResult, Route};
use crate::text::NumberText;
use crate::visit::Visit;
use crate::{Frame, PageError};
use ottla_broker::{Fault, FaultCount};
use ottla_protocol::api::supported_apis;
use ottla_protocol::error::ErrorCode;
use ottla_security::{AclOperation, Resource};

pub const ROUTES: &[Route] = &[Route::get("testing", show)];

struct FaultRow {
    id: u64,
    requests: String,
    effect: String,
    remainder: String,
}

impl FaultRow {
    fn new(id: u64, fault: &Fault) -> Self {
        let fields = serde_json::json!(fault.matching);
        let conditions = fields
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(name, it)| *name != "api" && !it.is_null());
        let conditions = String::from_iter(
            conditions.map(|(name, it)| format!(", {} {it}", name.replace('_', " "))),
        );
        let delay = fault.delay_ms.map(|ms| format!("a delay of {}", ms.duration_text()));
        let other =
            if fault.disconnect { "a closed connection" } else { "an eviction at a commit" };
        let effect = fault.error.clone().or(delay).unwrap_or(other.to_owned());
        Self {
            id,
            requests: format!(
                "{}{conditions}",
                fault.matching.api.as_deref().unwrap_or("Any request")
            ),
            effect: if fault.after { format!("{effect}, after the work") } else { effect },
            remainder: match fault.count {
                FaultCount::Forever => "until cleared".to_owned(),
                FaultCount::Requests(count) => count.count_of("request"),
            },
        }
    }
}

#[derive(Template)]
#[template(path = "testing.html")]
struct TestingPage<'a> {
    frame: &'a Frame,
    faults: Vec<FaultRow>,
    snapshots: Vec<String>,
    apis: Vec<&'static str>,
    errors: Vec<&'static str>,
}

fn show(visit: &Visit) -> PageResult {
    let (Some(hooks), Some(snapshots)) = (&visit.broker().test_hooks, &visit.frame.snapshots)
    else {
        return Err(PageError::not_found(
            "Faults and snapshots need a broker that was started with --test.",
        ));
    };
    visit.require(AclOperation::Alter, Resource::Cluster)?;
    let page = TestingPage {
        frame: &visit.frame,
        faults: hooks.faults().iter().map(|(id, fault)| FaultRow::new(*id, fault)).collect(),
        snapshots: snapshots(),
        apis: supported_apis().filter(|it| it.scope.has_broker()).map(|it| it.key.name()).collect(),
        errors: (1..256)
            .filter_map(|code: i16| Some(ErrorCode::try_from(code).ok()?.name()))
            .collect(),
    };
    visit.live_page("Testing", &page)
}
