//! When a broker leads again, and when it must not.

use super::replication::fixture;
use super::*;
use ottla_metadata::{MAINTENANCE_KEY, RETIRED_KEY};
use ottla_protocol::error::ErrorCode;

fn early() -> ControllerFixture {
    let mut it = fixture("1");
    it.config.returns_leaders_early = true;
    it
}

impl ControllerFixture {
    pub(super) fn pass_second(&mut self) {
        self.keep_alive(&Vec::from_iter(self.image().alive_brokers().map(|it| it.id.0)));
        self.advance_to(self.now.0.as_secs() + 1);
    }

    pub(super) fn mark(&mut self, key: &str, ids: &str) {
        self.config.rules =
            ControllerConfig::new(&ottla_config::BrokerConfig::default(), None).rules;
        let edits = vec![ConfigEdit { key: key.into(), operation: 0, value: Some(ids.into()) }];
        let resources = vec![ConfigEdits { kind: 4, name: String::new(), edits }];
        let request = AlterConfigsParams {
            recipient: Recipient::Forwarded,
            resources,
            replaces_all: false,
            validate_only: false,
        };
        self.submit(request).remove(0).result.unwrap();
        self.fire_timers();
    }

    /// Lets broker 1 catch up, and returns the seconds until it leads.
    fn time_return(&mut self) -> Option<u64> {
        self.keep_alive(&[1]);
        self.set_isr(&[1, 2, 3]);
        (1..700).find(|_| {
            self.pass_second();
            self.partition().leader == Some(BrokerId(1))
        })
    }
}

#[test]
fn a_broker_that_kept_running_leads_again_soon_unless_it_flaps() {
    let mut it = early();
    let waits = [0, 0, 0, 0, 1000].map(|calm_seconds| {
        (0..calm_seconds).for_each(|_| it.pass_second());
        it.fence(1);
        it.time_return().unwrap()
    });
    assert_eq!(waits, [6, 10, 60, 180, 6]);
}

#[test]
fn a_leader_that_has_resigned_returns_too() {
    let mut it = early();
    it.set_isr(&[2, 3]);
    assert_eq!(it.time_return(), Some(6));
}

#[test]
fn a_restarted_broker_waits_a_minute_under_any_controller() {
    for has_failover in [false, true] {
        let mut it = early();
        it.submit(remote_registration(1, 2)).unwrap();
        it.keep_alive(&[1]);
        if has_failover {
            it.replace_controller();
        }
        assert_eq!(it.time_return(), Some(60));
    }
}

#[test]
fn a_broker_in_maintenance_leads_only_where_no_other_can() {
    let mut it = early();
    it.mark(MAINTENANCE_KEY, "1");
    assert_eq!((it.time_return(), it.elect(0)), (None, 80));
    for (failed, leader) in [(2, 3), (3, 1)] {
        it.fence(failed);
        assert_eq!(it.partition().leader, Some(BrokerId(leader)));
    }
    it.keep_alive(&[2, 3]);
    it.set_isr(&[1, 3]);
    (0..2).for_each(|_| it.pass_second());
    assert_eq!(it.partition().leader, Some(BrokerId(3)));
    it.mark(MAINTENANCE_KEY, "");
    assert_eq!(it.partition().leader, Some(BrokerId(1)));
}

#[test]
fn a_new_topic_avoids_retired_brokers_and_is_not_led_from_maintenance() {
    let mut it = ControllerFixture::new(4);
    it.mark(MAINTENANCE_KEY, "1");
    it.mark(RETIRED_KEY, "2");
    it.create_topic("t", 12, 3);
    for (_, _, partition) in it.image().topics().partitions() {
        assert!(partition.leader > Some(BrokerId(2)) && !partition.replicas.contains(&BrokerId(2)));
    }
}

#[test]
fn a_retired_broker_may_keep_a_replica_but_gets_none_by_hand() {
    let mut it = fixture("1");
    it.mark(RETIRED_KEY, "2");
    assert_eq!(it.reassign(Some(&[1, 2])), 0);
    assert_eq!(it.reassign(Some(&[1])), 0);
    assert_eq!(it.reassign(Some(&[1, 2])), ErrorCode::InvalidReplicaAssignment as i16);
}
