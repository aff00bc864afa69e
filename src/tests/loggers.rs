//! The names by which users' filters reach the log lines of the crate `vendors`.

use ottla_base::telemetry::loggers::module_filter;
use ottla_vendors::redpanda::RedpandaPorts;
use ottla_vendors::registry_service::RegistryService;

fn module_of<T>() -> &'static str {
    let (module, _) = std::any::type_name::<T>().rsplit_once("::").unwrap();
    module
}

#[test]
fn the_vendors_code_logs_as_ottla_cli() {
    for (logger, module, is_shown) in [
        ("ottla::cli", module_of::<RedpandaPorts>(), true),
        ("ottla::cli::redpanda::ports", module_of::<RedpandaPorts>(), true),
        ("ottla::cli::redpanda", module_of::<RegistryService>(), false),
        ("ottla::cli::registry_service", module_of::<RegistryService>(), true),
    ] {
        let filter = module_filter(&format!("off,{logger}=warn").parse().unwrap());
        assert_eq!(filter.would_enable(module, &tracing::Level::WARN), is_shown, "{logger}");
    }
}
