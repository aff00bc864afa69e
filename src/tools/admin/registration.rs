//! Unregisters brokers and controllers.

use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, Request, VersionRange,
};

use super::{Admin, RequestTarget};
use crate::Exception;
use ottla_protocol::api::ApiKey;

impl Admin {
    pub fn unregister_broker(&mut self, id: i32) -> Result<(), Exception> {
        self.unregister(&UnregisterBrokerRequest::default().with_broker_id(id.into()))
    }

    pub fn unregister_controller(&mut self, id: i32) -> Result<(), Exception> {
        let body = UnregisterBrokerRequest::default().with_broker_id(id.into());
        self.unregister(&UnregisterControllerRequest(body))
    }

    fn unregister(
        &mut self,
        request: &impl Request<Response = UnregisterBrokerResponse>,
    ) -> Result<(), Exception> {
        let response = self.call_with_retries(RequestTarget::Any, request, |it| [it.error_code])?;
        Exception::check(response.error_code, response.error_message.as_deref())
    }
}

/// The codec does not have this API. Its messages have the layout of UnregisterBroker's.
struct UnregisterControllerRequest(UnregisterBrokerRequest);

impl Request for UnregisterControllerRequest {
    const KEY: i16 = ApiKey::UnregisterController as i16;
    type Response = UnregisterBrokerResponse;
}

impl Message for UnregisterControllerRequest {
    const VERSIONS: VersionRange = VersionRange { min: 0, max: 0 };
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for UnregisterControllerRequest {
    fn header_version(version: i16) -> i16 {
        UnregisterBrokerRequest::header_version(version)
    }
}

impl Encodable for UnregisterControllerRequest {
    fn encode<B: ByteBufMut>(&self, buffer: &mut B, version: i16) -> anyhow::Result<()> {
        self.0.encode(buffer, version)
    }

    fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
        self.0.compute_size(version)
    }
}

impl Decodable for UnregisterControllerRequest {
    fn decode<B: ByteBuf>(buffer: &mut B, version: i16) -> anyhow::Result<Self> {
        UnregisterBrokerRequest::decode(buffer, version).map(Self)
    }
}
