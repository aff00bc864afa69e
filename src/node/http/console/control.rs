//! The console's forms for nodes, faults and snapshots. They need what `/nodes` and `/test/` need.

use std::sync::Arc;

use super::Console;
use crate::http::{ActionOutcome, NodeAction, NodeControl};
use crate::test_control::{ClearFaultsParams, SnapshotParams, TestControl};
use ottla_broker::{Fault, FaultCount, RequestMatch};
use ottla_config::BrokerConfig;
use ottla_console::{AuditEntry, PageError, PageRequest, Params, Reply, Target};
use ottla_security::{AclOperation, ClientIdentity};

const TARGET_FIELDS: &[&str] =
    &["call", "node", "name", "id", "api", "client_id", "topic", "partition", "group"];

impl Console {
    pub(super) fn control_refusal(
        &self,
        config: &BrokerConfig,
        client: &ClientIdentity,
    ) -> Option<&'static str> {
        if self.nodes.is_none() && self.test_control.is_none() {
            Some("This needs a broker that was started with --brokers or --test.")
        } else if config.is_console_read_only() {
            Some("This console is read-only, because of ottla.console or --open.")
        } else if !client.host.is_loopback() && !config.ottla.http_remote_control {
            Some(
                "Nodes, faults and snapshots are controlled only over loopback, unless ottla.http.remote.control is true.",
            )
        } else if self
            .sessions
            .guard
            .as_ref()
            .is_some_and(|it| !it.users().allows(client, AclOperation::Alter))
        {
            Some("Controlling nodes, faults and snapshots needs the right ALTER on the cluster.")
        } else {
            None
        }
    }

    /// The call is a task of its own, so that it ends even if its tab is closed.
    pub(super) async fn control(&self, request: PageRequest) -> Result<Reply, PageError> {
        let PageRequest { params, client, frame, .. } = request;
        let nodes = self.nodes.clone();
        let test_control = self.test_control.clone();
        let call = self.env.tasks.spawn_control(async move {
            let reply =
                match (frame.control_refusal, params.get("call").parse(), nodes, test_control) {
                    (Some(reason), ..) => Err(PageError::denied(reason)),
                    (None, Ok(action), Some(nodes), _) => {
                        control_node(nodes, action, &params).await
                    }
                    (None, Err(()), _, Some(control)) => control_test(&control, &params).await,
                    _ => Err(unknown_call()),
                };
            let target = Target::of_form(&params, TARGET_FIELDS);
            AuditEntry { client: &client, action: &params.path, target }.log_reply(&reply);
            reply
        });
        call.await.map_err(PageError::unavailable)?
    }
}

fn unknown_call() -> PageError {
    PageError::invalid("This broker has no such call.")
}

async fn control_node(
    nodes: Arc<dyn NodeControl>,
    action: NodeAction,
    params: &Params,
) -> Result<Reply, PageError> {
    let id = params.number("node")?.ok_or_else(unknown_call)?;
    let outcome = match (nodes.apply(id, action).await, action) {
        (ActionOutcome::UnknownNode(reason) | ActionOutcome::Failure(reason), _) => {
            return Err(PageError::invalid(reason));
        }
        (ActionOutcome::Pending(_), _) => "waits until most voters run",
        (ActionOutcome::Done(_), NodeAction::Start) => "was started",
        (ActionOutcome::Done(_), NodeAction::Stop) => "was stopped",
        (ActionOutcome::Done(_), NodeAction::Kill) => "was killed",
    };
    Reply::done("cluster", format!("Node {id} {outcome}."))
}

async fn control_test(control: &TestControl, params: &Params) -> Result<Reply, PageError> {
    let name = params.get("name").trim();
    let snapshot = SnapshotParams { name: name.to_owned() };
    let result = match params.get("call") {
        "snapshot" => {
            control.snapshot(snapshot).await.map(|_| format!("The snapshot {name} was taken."))
        }
        "restore" => {
            control.restore(snapshot).await.map(|()| format!("The snapshot {name} was restored."))
        }
        "fault" => control.inject(&read_fault(params)?).map(|_| "The fault is set.".to_owned()),
        "clear" => control
            .clear_faults(ClearFaultsParams { id: params.number("id")? })
            .map(|()| "The fault is cleared.".to_owned()),
        _ => return Err(unknown_call()),
    };
    Reply::done("testing", result.map_err(PageError::invalid)?)
}

fn read_fault(params: &Params) -> Result<Fault, PageError> {
    let text = |name| Some(params.get(name).trim().to_owned()).filter(|text| !text.is_empty());
    if ["error", "delay_ms", "disconnect"].into_iter().filter_map(text).count() != 1 {
        return Err(PageError::invalid(
            "Choose exactly one of an error, a delay and disconnecting.",
        ));
    }
    Ok(Fault {
        matching: RequestMatch {
            api: text("api"),
            node: params.number("node")?,
            client_id: text("client_id"),
            topic: text("topic"),
            partition: params.number("partition")?,
            group: text("group"),
            transactional_id: None,
        },
        error: text("error"),
        delay_ms: params.number("delay_ms")?,
        disconnect: params.has("disconnect"),
        after: params.has("after"),
        count: params.number("count")?.map_or(FaultCount::Forever, FaultCount::Requests),
    })
}
