//! Which thread serves the connections of a controller listener.

use std::thread::{self, ThreadId};

use tokio::runtime::Builder;

use super::*;
use crate::PeerPurpose;
use ottla_security::acl::StandardAuthorizer;

#[derive(Default)]
struct ThreadRecorder(Mutex<Vec<ThreadId>>);

impl Service for ThreadRecorder {
    async fn call(&self, incoming: IncomingRequest) -> RequestProgress {
        self.0.lock().unwrap().push(thread::current().id());
        RequestProgress::Done(empty_reply(incoming.header.correlation_id))
    }
}

/// Returns for each of two requests of an anonymous client whether the control thread served it.
fn served_on_control(super_user: &str, client_id: &str) -> Vec<bool> {
    let data = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let control = Builder::new_current_thread().enable_all().build().unwrap();
    let service = Arc::<ThreadRecorder>::default();
    control.block_on(async {
        let mut context = Arc::into_inner(test_context()).unwrap();
        context.env.tasks = Tasks::new(data.handle().clone(), control.handle().clone());
        let authorizer = StandardAuthorizer::new([super_user], false, context.env.clock.clone());
        context.authorizer = Some(Arc::new(authorizer));
        let info = ListenerInfo { name: "C".into(), is_controller: true, host: Default::default() };
        let (mut client, server) = Stream::pair(1 << 10);
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let (guard, ended) = oneshot::channel::<()>();
        Connection::new(server, peer, Arc::new(info), service.clone(), Arc::new(context))
            .spawn(guard);

        let mut frame = BytesMut::new();
        frame.put_i32(10 + client_id.len() as i32);
        frame.put_i16(ApiKey::ApiVersions as i16);
        frame.put_slice(&[0; 6]); // The version and the correlation id.
        frame.put_i16(client_id.len() as i16);
        frame.put_slice(client_id.as_bytes());
        for _ in 0..2 {
            client.write_all(&frame).await.unwrap();
            client.read_exact(&mut [0; 8]).await.unwrap();
        }
        drop(client);
        ended.await.unwrap_err();
    });
    data.shutdown_background();
    let threads = service.0.lock().unwrap();
    threads.iter().map(|id| *id == thread::current().id()).collect()
}

#[test]
fn only_a_nodes_own_requests_are_served_on_the_control_thread() {
    for (super_user, client_id, is_on_control) in [
        ("User:ANONYMOUS", "ottla-quorum", true),
        ("User:ANONYMOUS", PeerPurpose::Forwarding.client_id(), false),
        ("User:ANONYMOUS", "adminclient-1", false),
        ("User:node", "ottla-quorum", false),
    ] {
        let served = served_on_control(super_user, client_id);
        assert_eq!(served, [is_on_control; 2], "{super_user} {client_id}");
    }
}
