//! The conventions of other vendors' container images: `container_image` has the variables,
//! listeners and data directories of all three, and `bitnami` the security variables of one.

pub(crate) mod bitnami;
pub(crate) mod container_image;
