//! Reservations under a ceiling.

use super::*;
use ottla_base::env::{Env, Shortage};

pub struct Machine {
    env: Env,
    headroom: Headroom,
}

impl Machine {
    /// Five eighths of the ceiling can be reserved.
    pub fn with_ceiling(bytes: usize) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let env = runtime.block_on(async { Env::simulated(0) });
        Self { headroom: Headroom::new(env.clone(), bytes as u64 / 2, || 0), env }
    }

    pub fn memory(&self) -> Memory {
        Memory::new(self.headroom.reservation(1))
    }

    fn set_resident_mib(&self, mib: usize) {
        let status = format!("RssAnon:\t{} kB\n", mib << 10);
        self.env.files.create_dir_all("/proc/self".as_ref()).unwrap();
        self.env.files.write("/proc/self/status".as_ref(), status.as_bytes()).unwrap();
    }
}

#[test]
fn pages_share_what_the_state_leaves_and_a_large_one_leaves_room_for_small_ones() {
    let machine = Machine::with_ceiling(256 * MIB);
    machine.set_resident_mib(32);
    let shortage = |mib| machine.memory().charge(mib * MIB).err();
    let large = machine.memory().charge(119 * MIB).unwrap();
    assert_eq!(
        [5, 9, 121].map(shortage),
        [None, Some(Shortage::Contention), Some(Shortage::Ceiling)]
    );
    drop(large);
    assert_eq!(shortage(119), None);
}

#[test]
fn reserved_memory_does_not_count_as_state() {
    let machine = Machine::with_ceiling(256 * MIB);
    let _page = machine.memory().charge(140 * MIB).unwrap();
    machine.set_resident_mib(140);
    // A shortage makes the meter measure at once.
    assert_eq!(machine.memory().charge(100 * MIB).err(), Some(Shortage::Contention));
    assert!(!machine.headroom.is_exhausted());
}

#[test]
fn a_download_stays_reserved_until_it_is_sent() {
    let machine = Machine::with_ceiling(256 * MIB);
    let memory = machine.memory();
    let charge = memory.charge(140 * MIB).unwrap();
    let download = memory.hand_over("file".into(), 70 * MIB);
    drop((charge, memory));
    assert_eq!([70, 90].map(|mib| machine.memory().charge(mib * MIB).is_ok()), [true, false]);
    drop(download);
    assert!(machine.memory().charge(90 * MIB).is_ok());
}

#[test]
fn what_a_page_has_freed_causes_no_refusal() {
    let machine = Machine::with_ceiling(256 * MIB);
    machine.set_resident_mib(100);
    let page = machine.memory().charge(40 * MIB).unwrap();
    assert!(machine.memory().charge(100 * MIB).is_err());
    drop(page);
    // A trim would bring this about, though the last one was a moment ago.
    machine.set_resident_mib(20);
    assert!(machine.memory().charge(100 * MIB).is_ok());
}
