//! Elections beside a broker whose disk is stalled.

use super::replication::fixture;
use super::*;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::records::metadata::ConfigRecord;

impl ControllerFixture {
    fn report_stall(&mut self, id: i32) {
        let directory = self.partition().replica_directory(BrokerId(id));
        let report = ReportHealthParams {
            broker: BrokerId(id),
            broker_epoch: self.broker(id).epoch,
            wall_ms: 0,
            committed_offset: 0,
            stalled_dirs: self.broker(id).log_dirs.iter().copied().chain([directory]).collect(),
            unreadable_dirs: Vec::new(),
            proven_dirs: Vec::new(),
            unreachable_brokers: Vec::new(),
            disks: None,
        };
        self.submit(report).unwrap();
    }
}

#[test]
fn a_stalled_replica_comes_last_in_the_isr() {
    let mut fixture = fixture("1");
    fixture.report_stall(2);
    for (fenced, leader) in [(1, 3), (3, 2)] {
        fixture.fence(fenced);
        assert_eq!(fixture.partition().leader, Some(BrokerId(leader)));
    }
}

#[test]
fn a_stalled_replica_joins_only_an_isr_that_needs_it() {
    for (min_isr, expected) in [("1", ErrorCode::IneligibleReplica), ("2", ErrorCode::None)] {
        let mut fixture = fixture(min_isr);
        fixture.set_isr(&[1]);
        fixture.report_stall(2);
        assert_eq!(fixture.set_isr(&[1, 2]), expected);
    }
}

#[test]
fn a_stalled_broker_causes_no_unclean_election_until_it_falls_silent() {
    let mut fixture = fixture("1");
    let (name, value) = ("unclean.leader.election.enable".into(), Some("true".into()));
    let resource_type = ConfigResourceType::Topic as i8;
    fixture.replay(&[ConfigRecord {
        resource_type,
        resource_name: "t".into(),
        name,
        value,
        ..Default::default()
    }
    .into()]);
    fixture.set_isr(&[1]);
    fixture.report_stall(1);
    fixture.fence(1);
    for (second, leader) in [(1, None), (5, Some(BrokerId(2)))] {
        fixture.advance_to(second);
        fixture.report_end(2, 9);
        fixture.report_end(3, 8);
        assert_eq!(fixture.partition().leader, leader);
    }
}
