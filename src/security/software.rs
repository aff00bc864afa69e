//! The client libraries that get answers of their own, because of what their sources do with them.

/// Known by the name and the version in ApiVersions (KIP-511).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ClientLibrary {
    Java,
    FranzGo,
    OttlaTools,
    /// Bindings send names of their own, so any client with this version may be one.
    Librdkafka2_5,
    #[default]
    Other,
}

impl ClientLibrary {
    pub(crate) fn identify(name: &str, version: &str) -> Self {
        let is_2_5 = |part: &str| part.trim_start_matches('v').starts_with("2.5.");
        match name {
            "apache-kafka-java" => Self::Java,
            "kgo" => Self::FranzGo,
            "ottla-tools" => Self::OttlaTools,
            _ if version.split('-').any(is_2_5) => Self::Librdkafka2_5,
            _ => Self::Other,
        }
    }
}
