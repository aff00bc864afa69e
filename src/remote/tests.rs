//! The rules of a partition's folder.
