//! A node's ports. `listeners` binds them, a `listener_group` serves those of one role, and
//! `socket_server` keeps the broker's in step with the settings. `http_port` and
//! `registry_port` serve `http/`.

pub(crate) mod http_port;
pub(crate) mod listener_group;
pub(crate) mod listeners;
pub(crate) mod registry_port;
pub(crate) mod socket_server;
