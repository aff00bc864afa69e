//! A log's segments: the active `segment` and each `sealed_segment`, whose indexes `mmap` maps.
//! `segment_files` opens their files within the limit of `fd_cache`, and `batch_reader` walks them.
//! `bad_blocks` deals with those that cannot be read.

pub(crate) mod bad_blocks;
pub(crate) mod batch_reader;
pub(crate) mod fd_cache;
#[cfg_attr(windows, path = "unmapped.rs")]
pub(crate) mod mmap;
pub(crate) mod sealed_segment;
pub(crate) mod segment;
pub(crate) mod segment_files;
