//! Tests of the order of turns, and of pausing, killing and blocking a simulated process.

use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

use super::Scheduler;
use crate::env::{Files, Random, SimFiles, Tasks, spawn_from_library};

const SECOND: Duration = Duration::from_secs(1);

fn wake_order(seed: u64) -> Vec<u32> {
    Scheduler::run(Random::seeded(seed), async |scheduler| {
        let tasks = Tasks::in_process(scheduler.new_process("a"), Random::seeded(0));
        let signal = watch::Sender::new(());
        let (sender, mut receiver) = mpsc::unbounded_channel();
        for number in 0..20 {
            let (mut signal, sender) = (signal.subscribe(), sender.clone());
            tasks.spawn_data(async move { (signal.changed().await, sender.send(number)) });
        }
        sleep(SECOND).await;
        signal.send_replace(());
        sleep(SECOND).await;
        std::iter::from_fn(|| receiver.try_recv().ok()).collect()
    })
}

#[test]
fn the_seed_alone_decides_the_order_of_woken_tasks() {
    assert_eq!(wake_order(1).len(), 20);
    assert_eq!(wake_order(1), wake_order(1));
    assert_ne!(wake_order(1), wake_order(2));
}

#[test]
fn the_timers_of_a_paused_process_fire_late_while_others_go_on() {
    Scheduler::run(Random::seeded(1), async |scheduler| {
        let start = Instant::now();
        let processes = ["paused", "other"].map(|name| scheduler.new_process(name));
        let [paused, other] = processes.clone().map(|process| {
            Tasks::in_process(process, Random::seeded(0)).spawn_data(async move {
                sleep(2 * SECOND).await;
                start.elapsed()
            })
        });
        sleep(SECOND).await;
        processes[0].set_paused(true);
        sleep(4 * SECOND).await;
        processes[0].set_paused(false);
        assert_eq!([paused.await.unwrap(), other.await.unwrap()], [5 * SECOND, 2 * SECOND]);
    });
}

#[test]
fn a_kill_also_drops_the_tasks_that_a_library_spawned() {
    Scheduler::run(Random::seeded(1), async |scheduler| {
        let process = scheduler.new_process("a");
        let (sender, mut receiver) = mpsc::unbounded_channel();
        Tasks::in_process(process.clone(), Random::seeded(0)).spawn_control(async move {
            spawn_from_library(async move {
                sleep(2 * SECOND).await;
                sender.send("alive")
            });
        });
        sleep(SECOND).await;
        process.kill();
        assert_eq!(receiver.recv().await, None);
    });
}

#[test]
fn a_slow_disk_holds_up_the_control_thread_only_if_it_is_used_there() {
    for (is_on_control, expected) in [(true, 10 * SECOND), (false, SECOND)] {
        Scheduler::run(Random::seeded(1), async |scheduler| {
            let tasks = Tasks::in_process(scheduler.new_process("a"), Random::seeded(0));
            let disk = SimFiles::default();
            disk.set_call_duration(10 * SECOND);
            let start = Instant::now();
            let timer = sleep(SECOND);
            let timer = tasks.spawn_control(async move { (timer.await, start.elapsed()).1 });
            let write = move || Files::Sim(disk).create_dir_all("/a".as_ref()).unwrap();
            let written = match is_on_control {
                true => tasks.spawn_control(async move { write() }),
                false => tasks.spawn_blocking(write),
            };
            written.await.unwrap();
            assert!(start.elapsed() >= 10 * SECOND);
            assert_eq!(timer.await.unwrap(), expected);
        });
    }
}

#[test]
#[should_panic(expected = "in a detached task")]
fn a_panic_in_any_task_ends_the_simulation() {
    Scheduler::run(Random::seeded(1), async |scheduler| {
        let tasks = Tasks::in_process(scheduler.new_process("a"), Random::seeded(0));
        tasks.spawn_data(async { panic!("in a detached task") });
        sleep(SECOND).await;
    });
}
