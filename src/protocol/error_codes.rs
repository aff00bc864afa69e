//! Finds the error codes at any depth of a response, for the error metrics. The traversal is
//! generated from the schema table.

/// Implemented for every struct of the schema table.
pub trait ErrorCodes {
    /// Calls `visit` with each error code that is on the wire in `version`, including 0.
    fn error_codes(&self, version: i16, visit: &mut impl FnMut(i16));
}

impl<T: ErrorCodes> ErrorCodes for Vec<T> {
    #[inline]
    fn error_codes(&self, version: i16, visit: &mut impl FnMut(i16)) {
        self.iter().for_each(|element| element.error_codes(version, visit));
    }
}

impl<T: ErrorCodes> ErrorCodes for Option<T> {
    #[inline]
    fn error_codes(&self, version: i16, visit: &mut impl FnMut(i16)) {
        self.iter().for_each(|element| element.error_codes(version, visit));
    }
}

/// Visits a field if it is an error code, or recurses if it is an array of structs.
macro_rules! visit_field_error_codes {
    (error_code int16, $versions:literal, $value:expr, $version:ident, $visit:ident) => {
        if const { $crate::schema::Versions::parse($versions) }.contains($version) {
            $visit($value)
        }
    };
    (partition_error_code int16, $versions:literal, $value:expr, $version:ident, $visit:ident) => {
        if const { $crate::schema::Versions::parse($versions) }.contains($version) {
            $visit($value)
        }
    };
    ($field:ident [int8], $($rest:tt)*) => {};
    ($field:ident [int16], $($rest:tt)*) => {};
    ($field:ident [int32], $($rest:tt)*) => {};
    ($field:ident [int64], $($rest:tt)*) => {};
    ($field:ident [uuid], $($rest:tt)*) => {};
    ($field:ident [string], $($rest:tt)*) => {};
    ($field:ident [text], $($rest:tt)*) => {};
    ($field:ident [$element:ident], $versions:literal, $value:expr, $version:ident, $visit:ident) => {
        if const { $crate::schema::Versions::parse($versions) }.contains($version) {
            $crate::error_codes::ErrorCodes::error_codes(&$value, $version, $visit)
        }
    };
    ($($other:tt)*) => {};
}

pub(super) use visit_field_error_codes;
