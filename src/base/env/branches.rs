//! Named counters on rare branches, which show what a simulation has reached.

/// Counts the branch `name`, if the condition holds or there is none. Without the feature `testing`
/// this compiles to nothing. The search finds the names in the source.
#[cfg(any(test, feature = "testing"))]
#[macro_export]
macro_rules! reached {
    ($name:literal) => {
        $crate::env::SimProcess::expose($crate::env::Branch($name))
    };
    ($name:literal, $condition:expr) => {
        if $condition {
            $crate::env::SimProcess::expose($crate::env::Branch($name))
        }
    };
}

/// Marks a branch that only a simulation counts.
#[cfg(not(any(test, feature = "testing")))]
#[macro_export]
macro_rules! reached {
    ($name:literal $(, $condition:expr)?) => {};
}

/// Tells the observer of a simulated process that it has taken the branch of this name.
#[cfg(any(test, feature = "testing"))]
pub struct Branch(pub &'static str);
