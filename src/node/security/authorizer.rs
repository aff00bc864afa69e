//! Creates the authorizer of a role, and keeps its ACLs in step with the role's metadata.
//!
//! A broker opens its listeners only once it has caught up. A controller cannot wait, because its
//! leader brings it the log through such a listener. `broker/controller_dispatch.rs` has the rules
//! for that time.

use std::sync::Arc;

use crate::NodeContext;
use ottla_metadata::{MetadataDelta, Publisher};
use ottla_security::Authorizer;
use ottla_security::acl::StandardAuthorizer;

/// Returns `None` without `authorizer.class.name`.
fn create(context: &NodeContext) -> Option<Arc<StandardAuthorizer>> {
    let (keys, clock) = (&context.config.security, context.env.clock.clone());
    let allows_if_no_acl = keys.allow_everyone_if_no_acl_found;
    keys.has_authorizer()
        .then(|| Arc::new(StandardAuthorizer::new(keys.super_users(), allows_if_no_acl, clock)))
}

/// The broker's authorizer. It withdraws rights as soon as `committed` has the change, so that slow
/// work on directories cannot delay that. `metadata_publisher.rs` grants them in the log's order.
pub fn for_broker(context: &NodeContext, committed: &Publisher) -> Option<Arc<StandardAuthorizer>> {
    let authorizer = create(context)?;
    let subscriber = authorizer.clone();
    committed.subscribe(move |delta: &MetadataDelta| subscriber.announce_acls(delta.after.acls()));
    Some(authorizer)
}

/// An authorizer that follows `publisher` alone, as a controller's does.
pub fn start(context: &NodeContext, publisher: &Publisher) -> Option<Arc<dyn Authorizer>> {
    let authorizer = create(context)?;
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
