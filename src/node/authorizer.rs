//! Creates the authorizer of a role, and keeps its ACLs in step with the role's metadata.
//!
//! A broker opens its listeners only once it has caught up. A controller cannot wait, because its
//! leader brings it the log through such a listener. `broker/controller_dispatch.rs` has the rules
//! for that time.

use std::sync::Arc;

use super::NodeContext;
use crate::metadata::{MetadataDelta, Publisher};
use crate::security::Authorizer;
use crate::security::acl::StandardAuthorizer;

/// Returns `None` without `authorizer.class.name`. Call this before anything else subscribes to
/// `publisher`, so that slow work on directories cannot delay a revocation.
pub fn start(context: &NodeContext, publisher: &Publisher) -> Option<Arc<dyn Authorizer>> {
    let keys = &context.config.security;
    if !keys.has_authorizer() {
        return None;
    }
    let clock = context.env.clock.clone();
    let authorizer =
        StandardAuthorizer::new(keys.super_users(), keys.allow_everyone_if_no_acl_found, clock);
    let authorizer = Arc::new(authorizer);
    let (subscriber, id, own) = (authorizer.clone(), context.id, context.incarnation_id);
    publisher.subscribe(move |delta: &MetadataDelta| {
        let image = &delta.after;
        subscriber.set_acls(image.acls());
        // An image that has a registration by this run holds all that was committed before it.
        if image.controller(id).is_some_and(|it| it.incarnation_id == own)
            || image.broker(id).is_some_and(|it| it.incarnation_id == own)
        {
            subscriber.complete_initial_load();
        }
    });
    Some(authorizer)
}
