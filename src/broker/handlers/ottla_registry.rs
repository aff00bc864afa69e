//! OttlaRegistry (private), which other brokers send. They have checked the user's rights.

use std::sync::Arc;

use bytes::Bytes;

use super::{Call, Handler};
use crate::Broker;
use ottla_protocol::messages::OttlaRegistryRequest;
use ottla_registry::{Code, RegistryRequest, RegistryResponse};

impl Handler for OttlaRegistryRequest {
    async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
        let Self { is_group_check, method, target, body } = &call.request;
        let answer = async {
            if !broker.expects_brokers_on(&call.listener) {
                // A broker that has only just registered tries again after this code.
                return Err(Code::NoLeader
                    .with("Only other brokers may send this, on the inter-broker listener"));
            }
            if *is_group_check {
                return broker.check_local_registry_group().await.map(|()| Bytes::new());
            }
            let request = RegistryRequest::parse(method, target, body.clone())?;
            broker.serve_registry_as_leader(&Arc::new(request)).await
        };
        let RegistryResponse { code, body } = answer.await.into();
        Self::Response::default().with_registry_code(code).with_body(body)
    }
}
