//! The numbers of the fields in Google's `descriptor.proto`.

use super::options::{self, Site};

/// The same in every kind of declaration.
pub const NAME: u32 = 1;
pub const ENUM_CONSTANT: u32 = 2;
pub const ENUM_VISIBILITY: u32 = 6;
pub const CONSTANT_NUMBER: u32 = 2;
pub const SERVICE_METHOD: u32 = 2;
/// The type and the streaming flag, of the request and of the response.
pub const METHOD_PAYLOADS: [[u32; 2]; 2] = [[2, 5], [3, 6]];

pub const FILE_PACKAGE: u32 = 2;
pub const FILE_DEPENDENCY: u32 = 3;
pub const FILE_SERVICE: u32 = 6;
pub const FILE_PUBLIC_DEPENDENCY: u32 = 10;
pub const FILE_WEAK_DEPENDENCY: u32 = 11;
pub const FILE_SYNTAX: u32 = 12;
pub const FILE_EDITION: u32 = 14;
pub const FILE_OPTION_DEPENDENCY: u32 = 15;

pub const MESSAGE_FIELD: u32 = 2;
pub const MESSAGE_EXTENSION_RANGE: u32 = 5;
pub const MESSAGE_ONEOF: u32 = 8;
pub const MESSAGE_VISIBILITY: u32 = 11;

pub const FIELD_EXTENDEE: u32 = 2;
pub const FIELD_NUMBER: u32 = 3;
pub const FIELD_LABEL: u32 = 4;
pub const FIELD_TYPE: u32 = 5;
pub const FIELD_TYPE_NAME: u32 = 6;
pub const FIELD_DEFAULT: u32 = 7;
pub const FIELD_ONEOF_INDEX: u32 = 9;
pub const FIELD_JSON_NAME: u32 = 10;
pub const FIELD_PROTO3_OPTIONAL: u32 = 17;

pub const RANGE_START: u32 = 1;
pub const RANGE_END: u32 = 2;

pub struct Body {
    pub messages: u32,
    pub enums: u32,
    pub extensions: u32,
    pub options: Site,
}

pub const FILE_BODY: Body = Body { messages: 4, enums: 5, extensions: 7, options: options::FILE };
pub const MESSAGE_BODY: Body =
    Body { messages: 3, enums: 4, extensions: 6, options: options::MESSAGE };

pub struct Reserved {
    pub ranges: u32,
    pub names: u32,
    /// How far the end of a range lies behind its last number.
    pub end_offset: i32,
}

pub const MESSAGE_RESERVED: Reserved = Reserved { ranges: 9, names: 10, end_offset: 1 };
pub const ENUM_RESERVED: Reserved = Reserved { ranges: 4, names: 5, end_offset: 0 };
