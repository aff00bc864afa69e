//! What Ottla says of itself after a healthy workload: no finding on the console's front page, and no
//! metric beyond the threshold of a rule in `deploy/prometheus/alerts.yml`.

use super::ottla;
use std::path::Path;
use std::time::{Duration, Instant};

const RULES: &str = include_str!("../../../deploy/prometheus/alerts.yml");
/// These tell of the machine, its load or its Prometheus, and not of the workload.
const MACHINE_ALERTS: &[&str] = &[
    "OttlaDown",
    "OttlaRestartsOften",
    "OttlaDiskRunsOut",
    "OttlaDescriptorsRunOut",
    "OttlaThreadsSaturated",
];
const MACHINE_FINDINGS: &[&str] = &["Disk", "MemberRemoval"];
/// What a slow machine has caused passes within this time. A quiet broker is asked only once.
const PATIENCE: Duration = Duration::from_secs(180);

/// `provoked` has the kinds of finding that the suite causes on purpose.
pub fn check(work_dir: &Path, provoked: &[String]) -> Result<(), String> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let mut alarms = findings(&ottla::http_get(work_dir, "/")?, provoked)?;
        alarms.extend(alerts(&ottla::http_get(work_dir, "/metrics")?)?);
        if alarms.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(alarms.join(" | "));
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

fn findings(page: &str, provoked: &[String]) -> Result<Vec<String>, String> {
    let items = Vec::from_iter(page.split("<li ").skip(1).filter_map(|item| {
        Some((between(item, "data-kind=\"", "\"")?, between(item, "<strong>", "</strong>")?))
    }));
    if items.is_empty() && !page.contains("class=\"badge ok\"") {
        return Err("the front page has neither findings nor its `ok`".into());
    }
    let is_excused = |kind: &str| {
        MACHINE_FINDINGS.contains(&kind)
            || kind == "Remainder"
            || provoked.iter().any(|it| it == kind)
    };
    Ok(items
        .iter()
        .filter(|(kind, _)| !is_excused(kind))
        .map(|(kind, fact)| format!("{kind}: {fact}"))
        .collect())
}

/// A rule's first selector and its last comparison. The broker is new, so a counter is its own increase.
struct Threshold<'a> {
    metric: &'a str,
    labels: Vec<&'a str>,
    side: std::cmp::Ordering,
    limit: f64,
}

impl<'a> Threshold<'a> {
    fn parse(rule: &'a str) -> Option<Self> {
        let expression = between(rule, "expr:", "labels:")?.split("for:").next()?;
        let mut words = expression.split_whitespace().rev();
        let limit = words.next()?.parse().ok()?;
        let side = match words.next()? {
            ">" => std::cmp::Ordering::Greater,
            "<" => std::cmp::Ordering::Less,
            _ => return None,
        };
        let metric = expression.split_once('{')?.0.rsplit([' ', '(']).next()?;
        let labels =
            between(expression, "{", "}")?.split(", ").filter(|it| !it.starts_with("job="));
        (!expression.contains(" / ")).then(|| Self {
            metric,
            labels: labels.collect(),
            side,
            limit,
        })
    }

    fn is_crossed_by(&self, series: &str) -> bool {
        let value = series.rsplit(' ').next().and_then(|it| it.parse::<f64>().ok());
        series.split(['{', ' ']).next() == Some(self.metric)
            && self.labels.iter().all(|it| series.contains(it))
            && value.and_then(|it| it.partial_cmp(&self.limit)) == Some(self.side)
    }
}

fn alerts(page: &str) -> Result<Vec<String>, String> {
    let mut alerts = Vec::new();
    for rule in RULES.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap_or_default();
        if !MACHINE_ALERTS.contains(&name) {
            let threshold =
                Threshold::parse(rule).ok_or(format!("{name} is no plain threshold"))?;
            let mut series = page.lines().filter(|it| it.starts_with(threshold.metric));
            alerts.extend(
                series.find(|it| threshold.is_crossed_by(it)).map(|it| format!("{name}: {it}")),
            );
        }
    }
    Ok(alerts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_beyond_its_threshold_is_an_alert() {
        let errors = "kafka_network_requestmetrics_errors_total";
        for (series, count) in [
            ("ottla_group_max_lag_seconds 900", 0),
            ("ottla_group_max_lag_seconds 900.5", 1),
            ("kafka_controller_kafkacontroller_activecontrollercount 0", 1),
            (&format!("{errors}{{error=\"NONE\"}} 1"), 0),
            (&format!("{errors}{{error=\"KAFKA_STORAGE_ERROR\"}} 1"), 1),
        ] {
            assert_eq!(alerts(series).unwrap().len(), count, "{series}");
        }
    }

    #[test]
    fn a_finding_counts_unless_it_is_provoked_and_an_unknown_page_is_an_error() {
        let page = r#"<li class="warning" data-kind="Stall"><strong>Stuck.</strong></li>"#;
        assert_eq!(findings(page, &[]).unwrap(), ["Stall: Stuck."]);
        assert_eq!(findings(page, &["Stall".into()]).unwrap(), [""; 0]);
        assert!(findings("Log in", &[]).is_err());
    }
}
