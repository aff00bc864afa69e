//! Chooses the runtime that serves a connection.
//!
//! The quorum's leader loses its lease if the control thread is busy for a second, and a client
//! decides how much work its requests are. So only the nodes' own connections stay on that thread.
//! Others leave it when their login or their first request tells them apart.

use tokio::sync::oneshot;

use super::Connection;
use super::polling::timer_at;
use crate::{PeerPurpose, Service, is_node_client_id};
use ottla_protocol::header::RequestHeader;

/// Whether a request claims to be a node's own, which no client has caused.
pub(super) fn is_own_request(header: &RequestHeader) -> bool {
    let client_id = header.client_id.as_deref().unwrap_or_default();
    is_node_client_id(client_id) && client_id != PeerPurpose::Forwarding.client_id()
}

impl<S: Service> Connection<S> {
    /// Runs the connection in a task, which drops `guard` at its end. That of a controller listener
    /// begins on the control runtime, so that nodes can log in while the data runtime is stuck.
    pub fn spawn(mut self, guard: impl Send + 'static) {
        let tasks = self.context.env.tasks.clone();
        if !self.listener.is_controller {
            tasks.spawn_connection(self.stream.socket_id(), async move {
                self.run().await;
                drop(guard);
            });
            return;
        }
        let (sender, exit) = oneshot::channel();
        // A simulation has only one thread.
        self.control_exit = tasks.has_threads().then_some(sender);
        let mut work = Box::pin(async move {
            self.run().await;
            drop(guard);
        });
        tasks.clone().spawn_control(async move {
            tokio::select! {
                biased;
                Ok(()) = exit => drop(tasks.spawn_data(work)),
                () = &mut work => {}
            }
        });
    }

    /// Returns on the data runtime.
    pub(super) async fn leave_control_runtime(&mut self) {
        let Some(exit) = self.control_exit.take() else { return };
        let _ = exit.send(());
        tokio::task::yield_now().await;
        // A timer belongs to the runtime that first polled it, and panics once that has ended.
        self.timer = timer_at(&self.context, self.last_active + self.context.limits.idle_timeout);
    }
}
