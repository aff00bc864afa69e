//! UpdateFeatures, compared with the responses of Kafka 4.4.0.

use super::*;
use ottla_metadata::{FeatureRange, RELEASE_FEATURE};

const UP: i8 = 1;
const DOWN: i8 = 2;
const LOSSY: i8 = 3;
const MV: &str = "metadata.version";
const ELR: &str = "eligible.leader.replicas.version";

/// Feature, level, upgrade type.
type UpdateRow = (&'static str, i16, i8);

fn fixture_at_levels(metadata: i16, elr: i16) -> ControllerFixture {
    let mut fixture = ControllerFixture::new(1);
    fixture.set_feature(MV, metadata);
    fixture.set_feature(ELR, elr);
    fixture
}

fn update_request(updates: &[UpdateRow], validate_only: bool) -> UpdateFeaturesParams {
    let update = |(feature, level, upgrade_type): &UpdateRow| FeatureUpdate {
        feature: (*feature).to_owned(),
        level: *level,
        upgrade_type: *upgrade_type,
    };
    UpdateFeaturesParams {
        updates: updates.iter().map(update).collect(),
        voters: Vec::new(),
        validate_only,
    }
}

#[test]
fn upgrades_and_downgrades_match_kafka() {
    let lossy = "Refusing to perform the requested downgrade because it might delete metadata \
                 information.";
    let unsafe_downgrade = "Unsafe metadata downgrade is not supported in this version.";
    let type_needed = "Can't downgrade the version of this feature without setting the upgrade \
                       type to either safe or unsafe downgrade.";
    let newer = "Can't downgrade to a newer version.";
    #[rustfmt::skip] // columns
    let table: Vec<(i16, i16, Vec<UpdateRow>, String)> = vec![
        // metadata.version, ELR level, updates, expected message
        (33, 1, vec![],                  String::new()),
        (33, 1, vec![(MV, 33, UP)],      String::new()),
        (33, 1, vec![(MV, 33, DOWN)],    String::new()),
        (30, 1, vec![(MV, 33, UP)],      String::new()),
        (30, 1, vec![(MV, 31, UP)],      String::new()),
        (30, 1, vec![(MV, 33, DOWN)],    format!("Invalid update version 33 for feature {MV}. {newer}")),
        (29, 1, vec![(MV, 23, DOWN)],    String::new()),
        (29, 1, vec![(MV, 23, LOSSY)],   String::new()),
        (29, 1, vec![(MV, 23, UP)],      format!("Invalid update version 23 for feature {MV}. {type_needed}")),
        (29, 1, vec![(MV, 22, DOWN)],    format!("Unsupported {MV} downgrade from 29 to 22. {lossy}")),
        (33, 1, vec![(MV, 32, DOWN)],    format!("Unsupported {MV} downgrade from 33 to 32. {lossy}")),
        (33, 1, vec![(MV, 7, LOSSY)],    format!("Unsupported {MV} downgrade from 33 to 7. {unsafe_downgrade}")),
        (33, 1, vec![(MV, 34, UP)],      format!("Invalid update version 34 for feature {MV}. Local controller 1 only supports versions 7-33")),
        (33, 1, vec![(MV, 0, DOWN)],     format!("Invalid update version 0 for feature {MV}. Local controller 1 only supports versions 7-33")),
        (33, 1, vec![(MV, -1, UP)],      format!("Invalid update version -1 for feature {MV}. A feature version cannot be less than 0.")),
        (33, 1, vec![(MV, -1, 0)],       format!("Invalid update version -1 for feature {MV}. The controller does not support the given upgrade type.")),
        (33, 1, vec![(MV, 33, 4)],       format!("Invalid update version 33 for feature {MV}. The controller does not support the given upgrade type.")),
        (33, 1, vec![(ELR, 0, DOWN)],    String::new()),
        (33, 1, vec![(ELR, 0, LOSSY)],   String::new()),
        (33, 1, vec![(ELR, 0, UP)],      format!("Invalid update version 0 for feature {ELR}. {type_needed}")),
        (33, 0, vec![(ELR, 1, UP)],      String::new()),
        (33, 0, vec![(ELR, 1, DOWN)],    format!("Invalid update version 1 for feature {ELR}. {newer}")),
        (33, 0, vec![(ELR, 2, UP)],      format!("Invalid update version 2 for feature {ELR}. Local controller 1 only supports versions 0-1")),
        (22, 0, vec![(ELR, 1, UP)],      format!("Invalid update version 1 for feature {ELR}. {ELR} could not be set to 1 because it depends on {MV} level 23")),
        (22, 0, vec![(ELR, 1, UP), (MV, 23, UP)], String::new()),
        (33, 1, vec![("foo", 1, UP)],    "Invalid update version 1 for feature foo. Local controller 1 does not support this feature.".to_owned()),
        (33, 1, vec![("foo", 0, DOWN)],  "Invalid update version 0 for feature foo. Feature foo not found.".to_owned()),
        (33, 1, vec![("share.version", 0, DOWN)], String::new()),
        (33, 1, vec![(ELR, 0, DOWN), ("foo", 1, UP)], "Invalid update version 1 for feature foo. Local controller 1 does not support this feature.".to_owned()),
        (33, 1, vec![("foo", 1, UP), ("foo", 0, DOWN), (ELR, 0, DOWN)], "Invalid update version 0 for feature foo. Feature foo not found.".to_owned()),
    ];
    for (metadata, elr, updates, message) in table {
        let mut fixture = fixture_at_levels(metadata, elr);
        let code = if message.is_empty() { 0 } else { 95 };
        let levels = |fixture: &ControllerFixture| {
            [fixture.image().feature_level(MV), fixture.image().feature_level(ELR)]
        };
        let before = levels(&fixture);
        let end = fixture.end_offset();
        let validated = fixture.submit(update_request(&updates, true));
        assert_eq!(code_and_message(&validated), (code, message.clone()), "{updates:?} validated");
        assert_eq!(fixture.end_offset(), end, "{updates:?}: validate_only wrote a record");
        let result = fixture.submit(update_request(&updates, false));
        assert_eq!(
            code_and_message(&result),
            (code, message),
            "{updates:?} from {metadata}, {elr}"
        );
        let mut expected = before;
        for (feature, level, _) in updates.iter().filter(|_| code == 0) {
            expected[usize::from(*feature != MV)] = *level;
        }
        if !updates.iter().any(|(feature, ..)| *feature == "share.version") {
            assert_eq!(levels(&fixture), expected, "{updates:?} from {metadata}, {elr}");
        }
    }
}

#[test]
fn kraft_version_goes_up_but_never_down() {
    const KRAFT: &str = "kraft.version";
    let mut fixture = fixture_at_levels(33, 1);
    let table = [
        (0, DOWN, ""),
        (1, DOWN, "Can't downgrade to a newer version."),
        (2, UP, "Local controller 1 only supports versions 0-1"),
        (1, UP, ""),
        (1, UP, ""),
        (1, DOWN, ""),
        (0, DOWN, "Can't downgrade the version of this feature."),
        (0, LOSSY, "Can't downgrade the version of this feature."),
    ];
    for (level, upgrade_type, expected) in table {
        let request = update_request(&[(KRAFT, level, upgrade_type)], false);
        let (_, message) = code_and_message(&fixture.submit(request));
        let reason = message.split_once(". ").map_or("", |(_, reason)| reason);
        assert_eq!(reason, expected, "to {level} with the type {upgrade_type}");
    }
    assert_eq!(fixture.image().feature_level(KRAFT), 1);
}

#[test]
fn every_registered_broker_must_support_the_level() {
    let mut fixture = fixture_at_levels(29, 0);
    let mut older = registration(2, 5);
    older.features = vec![
        FeatureRange { name: MV.into(), min: 7, max: 30 },
        FeatureRange { name: ELR.into(), min: 0, max: 0 },
        FeatureRange { name: RELEASE_FEATURE.into(), min: 0, max: 0 },
    ];
    assert!(fixture.submit(older).is_ok());
    let mut error_message =
        |updates: &[UpdateRow]| code_and_message(&fixture.submit(update_request(updates, false))).1;
    assert_eq!(
        error_message(&[(MV, 31, UP)]),
        "Invalid update version 31 for feature metadata.version. Broker 2 only supports versions \
         7-30"
    );
    assert_eq!(
        error_message(&[(ELR, 1, UP)]),
        "Invalid update version 1 for feature eligible.leader.replicas.version. Broker 2 does not \
         support this feature."
    );
    assert_eq!(error_message(&[(MV, 30, UP)]), "");
}

#[test]
fn every_voter_must_be_registered_and_every_controller_must_support_the_level() {
    let mut fixture = fixture_at_levels(29, 0);
    let reason = |fixture: &mut ControllerFixture, level| {
        let voters = vec![BrokerId(1), BrokerId(2)];
        let request = UpdateFeaturesParams { voters, ..update_request(&[(MV, level, UP)], true) };
        let (_, message) = code_and_message(&fixture.submit(request));
        message.split_once(". ").map(|(_, reason)| reason.to_owned()).unwrap_or_default()
    };
    let unregistered = "controller 2 has not registered, and may not support this feature";
    assert_eq!(reason(&mut fixture, 30), unregistered);
    let features = vec![
        FeatureRange { name: MV.into(), min: 7, max: 30 },
        FeatureRange { name: RELEASE_FEATURE.into(), min: 0, max: 0 },
    ];
    fixture.submit(RegisterControllerParams { features, ..controller_registration(2) }).unwrap();
    assert_eq!(reason(&mut fixture, 30), "");
    assert_eq!(reason(&mut fixture, 31), "Controller 2 only supports versions 7-30");
    assert_eq!(reason(&mut fixture_at_levels(14, 0), 15), "", "controllers cannot register yet");
}

#[test]
fn enabling_elr_makes_min_isr_cluster_wide() {
    let mut fixture = fixture_at_levels(33, 0);
    let set = |name: &str| ConfigEdits {
        kind: 4,
        name: name.to_owned(),
        edits: vec![ConfigEdit {
            key: "min.insync.replicas".to_owned(),
            operation: 0,
            value: Some("2".to_owned()),
        }],
    };
    let resources = vec![set("1")];
    fixture.submit(AlterConfigsParams {
        recipient: Recipient::Broker(BrokerId(1)),
        resources,
        replaces_all: false,
        validate_only: false,
    });
    let (_, written) = fixture.submit_with_records(update_request(&[(ELR, 1, UP)], false));
    assert_eq!(written.len(), 3, "{written:?}");
    let value = |fixture: &ControllerFixture, resource: &ConfigResource| {
        fixture
            .image()
            .configs(resource)
            .and_then(|overrides| overrides.get("min.insync.replicas").cloned())
    };
    assert_eq!(value(&fixture, &ConfigResource::all_brokers()).as_deref(), Some("1"));
    assert_eq!(value(&fixture, &ConfigResource::broker(BrokerId(1))), None);
    // An existing cluster-wide value is preserved.
    let resources = vec![set("")];
    fixture.submit(AlterConfigsParams {
        recipient: Recipient::Broker(BrokerId(1)),
        resources,
        replaces_all: false,
        validate_only: false,
    });
    let (_, written) = fixture.submit_with_records(update_request(&[(ELR, 1, UP)], false));
    assert_eq!(written.len(), 1, "{written:?}");
    assert_eq!(value(&fixture, &ConfigResource::all_brokers()).as_deref(), Some("2"));
}
