//! `kafka-metadata-quorum add-controller` and `remove-controller`.

use clap::Args;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use uuid::Uuid;

use super::url;
use crate::admin::{Admin, RequestTarget, str_bytes};
use crate::client::properties::ClientProperties;
use crate::{Exception, Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::{format_uuid, parse_uuid};
use ottla_protocol::error::ErrorCode;

pub fn add(
    admin: &mut Admin,
    file: Option<&str>,
    is_dry_run: bool,
    out: &mut Output,
) -> ToolResult {
    let settings = ClientProperties::from_file(file.ok_or_else(|| {
        ToolError::message(
            "You must supply the configuration file of the controller you are adding when using \
             add-controller.",
        )
    })?)?;
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_timeout_ms(admin.timeout_ms())
        .with_voter_id(controller_id(&settings)?)
        .with_voter_directory_id(directory_id(&settings)?)
        .with_listeners(listeners(&settings)?);
    if !is_dry_run {
        admin.change(RequestTarget::Any, &request, |it| vec![(it.error_code, it.error_message)])?;
    }
    writeln!(
        out,
        "{} controller {} with directory id {} and endpoints: {}",
        if is_dry_run { "DRY RUN of adding" } else { "Added" },
        request.voter_id,
        format_uuid(request.voter_directory_id),
        java::join(request.listeners.iter().map(|it| url(&it.name, &it.host, it.port)), ", ")
    )
}

fn invalid_config(problem: &str) -> ToolError {
    ToolError::message(format!("{problem}. Is this a valid controller configuration file?"))
}

fn controller_id(settings: &ClientProperties) -> ToolResult<i32> {
    let roles = settings.get("process.roles").unwrap_or_default();
    let problem = match settings.get("node.id").map(java::parse_number::<i32>).transpose()? {
        None => "node.id not found",
        Some(..0) => "node.id was negative",
        Some(id) if roles.contains("controller") => return Ok(id),
        Some(_) => "process.roles did not contain 'controller'",
    };
    Err(invalid_config(&format!("{problem} in configuration file")))
}

fn directory_id(settings: &ClientProperties) -> ToolResult<Uuid> {
    let directory = settings
        .get("metadata.log.dir")
        .or_else(|| settings.get("log.dirs")?.split(',').next())
        .ok_or_else(|| invalid_config("Neither metadata.log.dir nor log.dirs were found"))?;
    let meta =
        ClientProperties::from_file(format!("{directory}/meta.properties")).map_err(|error| {
            let cause = Exception::from(error);
            ToolError::message(format!("Unable to read meta.properties from {directory}: {cause}"))
        })?;
    let missing = || ToolError::message(format!("No directory id found in {directory}"));
    parse_uuid(meta.get("directory.id").ok_or_else(missing)?).map_err(ToolError::message)
}

/// Returns the controller's listeners, preferring advertised addresses to bound ones.
fn listeners(settings: &ClientProperties) -> ToolResult<Vec<Listener>> {
    let lists = ["advertised.listeners", "listeners"].map(|key| settings.get(key));
    let urls = lists.iter().flatten().flat_map(|list| list.split_terminator(','));
    let configured = urls.map(|url| {
        let parse_error =
            || ToolError::message(format!("Unable to parse {url} to a broker endpoint"));
        parse_listener(url.trim()).ok_or_else(parse_error)
    });
    let configured = configured.collect::<ToolResult<Vec<Listener>>>()?;
    let names = settings.get("controller.listener.names");
    let names = names.ok_or_else(|| invalid_config("controller.listener.names was not found"))?;
    let find = |name: &str| {
        configured.iter().find(|it| it.name.as_str() == name).cloned().ok_or_else(|| {
            ToolError::message(format!(
                "Cannot find information about controller listener name: {name}"
            ))
        })
    };
    names.to_uppercase().split(',').map(str::trim).map(find).collect()
}

fn parse_listener(url: &str) -> Option<Listener> {
    let (name, address) = url.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let host = if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) };
    let listener = Listener::default().with_name(str_bytes(&name.to_uppercase()));
    Some(listener.with_host(str_bytes(host)).with_port(port.parse().ok()?))
}

#[derive(Args)]
pub struct RemoveControllerArgs {
    /// The id of the controller.
    #[arg(long, short = 'i')]
    controller_id: i32,
    /// The id of its metadata directory.
    #[arg(long, short = 'd')]
    controller_directory_id: String,
    /// Remove its registration too.
    #[arg(long)]
    unregister: bool,
    /// Only print what would be done.
    #[arg(long)]
    dry_run: bool,
}

impl RemoveControllerArgs {
    pub fn run(&self, admin: &mut Admin, out: &mut Output) -> ToolResult {
        let Self { controller_id: id, controller_directory_id: directory, .. } = self;
        ensure(*id >= 0, format!("Invalid negative --controller-id: {id}"))?;
        let directory_id = parse_uuid(directory).map_err(|error| {
            ToolError::message(format!("Failed to parse --controller-directory-id: {error}"))
        })?;
        let voter = format!("KRaft controller {id} with directory id {directory}");
        if self.dry_run {
            writeln!(out, "DRY RUN of removing {voter}")?;
            if self.unregister {
                writeln!(out, "DRY RUN of unregistering KRaft controller {id}")?;
            }
            return Ok(());
        }
        remove_voter(admin, *id, directory_id).map_err(|cause| match cause.code {
            Some(ErrorCode::UnsupportedVersion | ErrorCode::VoterNotFound) if self.unregister => {
                self.error_with_hint("remove KRaft voter", &cause)
            }
            _ => cause.into(),
        })?;
        writeln!(out, "Removed {voter}")?;
        if self.unregister {
            let result = admin.unregister_controller(*id);
            result.map_err(|cause| self.error_with_hint("unregister controller", &cause))?;
            writeln!(out, "Unregistered KRaft controller {id}")?;
        }
        Ok(())
    }

    fn error_with_hint(&self, step: &str, cause: &Exception) -> ToolError {
        let id = self.controller_id;
        let cause = &cause.message;
        ToolError::message(format!(
            "Failed to {step} {id}: {cause}. To unregister the controller from the cluster, run \
             `kafka-cluster.sh unregister-controller --id {id}`."
        ))
    }
}

pub fn remove_voter(admin: &mut Admin, id: i32, directory_id: Uuid) -> Result<(), Exception> {
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(directory_id);
    admin.change(RequestTarget::Any, &request, |it| vec![(it.error_code, it.error_message)])
}
