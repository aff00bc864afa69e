//! The error codes in an answer, at whatever depth, for those who count them. The schema table
//! says where they are.

/// Implemented for every struct of the schema table.
pub trait ErrorCodes {
    /// Gives `found` each code that `version` has on the wire, 0 included.
    fn error_codes(&self, version: i16, found: &mut impl FnMut(i16));
}

impl<T: ErrorCodes> ErrorCodes for Vec<T> {
    #[inline]
    fn error_codes(&self, version: i16, found: &mut impl FnMut(i16)) {
        self.iter().for_each(|element| element.error_codes(version, found));
    }
}

impl<T: ErrorCodes> ErrorCodes for Option<T> {
    #[inline]
    fn error_codes(&self, version: i16, found: &mut impl FnMut(i16)) {
        self.iter().for_each(|element| element.error_codes(version, found));
    }
}

/// What one field adds: itself if it is a code, its elements' codes if it is an array of structs.
macro_rules! visit_field_error_codes {
    (error_code int16, $value:expr, $version:ident, $found:ident) => {
        $found($value)
    };
    (partition_error_code int16, $value:expr, $version:ident, $found:ident) => {
        $found($value)
    };
    ($field:ident [int8], $($rest:tt)*) => {};
    ($field:ident [int32], $($rest:tt)*) => {};
    ($field:ident [int64], $($rest:tt)*) => {};
    ($field:ident [uuid], $($rest:tt)*) => {};
    ($field:ident [string], $($rest:tt)*) => {};
    ($field:ident [text], $($rest:tt)*) => {};
    ($field:ident [$element:ident], $value:expr, $version:ident, $found:ident) => {
        $crate::protocol::error_codes::ErrorCodes::error_codes(&$value, $version, $found)
    };
    ($($other:tt)*) => {};
}

pub(super) use visit_field_error_codes;
