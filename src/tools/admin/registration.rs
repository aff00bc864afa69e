//! Unregisters brokers and controllers.

use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterControllerRequest};

use super::{Admin, RequestTarget, check_attempt};
use crate::Exception;

impl Admin {
    pub fn unregister_broker(&mut self, broker_id: i32) -> Result<(), Exception> {
        let request = UnregisterBrokerRequest { broker_id };
        self.retry("UnregisterBroker", |admin| {
            let response = admin.ask(RequestTarget::Any, &request, 0..=0)?;
            check_attempt(response.error_code, response.error_message.as_deref())
        })
    }

    pub fn unregister_controller(&mut self, controller_id: i32) -> Result<(), Exception> {
        let request = UnregisterControllerRequest { controller_id };
        self.retry("UnregisterController", |admin| {
            let response = admin.ask(RequestTarget::Any, &request, 0..=0)?;
            check_attempt(response.error_code, response.error_message.as_deref())
        })
    }
}
