//! The handle over a real runtime and an in-memory journal.

use std::cell::Cell;
use std::pin::pin;
use std::task::{self, Waker};

use arc_swap::ArcSwap;

use super::super::machine::ControllerResult;
use super::*;
use ottla_base::machine::testing::{MemoryJournal, on_virtual_time, simulated_env};
use ottla_base::machine::{CommitSink, Journal, Runtime, SubmitError};
use ottla_metadata::Publisher;

struct HandleFixture {
    journal: Arc<MemoryJournal>,
    publisher: Arc<Publisher>,
    runtime: Arc<Runtime<Controller>>,
    handle: ControllerHandle,
}

async fn start_controller() -> HandleFixture {
    let env = simulated_env(1);
    let journal = MemoryJournal::new();
    let publisher = Arc::new(Publisher::new());
    let config = Arc::new(ArcSwap::from_pointee(controller_config()));
    let runtime = Arc::new(new_runtime(journal.clone(), publisher.clone(), env.clone(), config));
    let handle = ControllerHandle::new(runtime.clone(), publisher.clone(), env.clock.clone());
    env.tasks.spawn_control(handle.run());
    runtime.wait_until_leading().await.unwrap();
    HandleFixture { journal, publisher, runtime, handle }
}

impl HandleFixture {
    /// Publishes the committed entries, as the quorum would.
    fn publish(&self) {
        let end = *self.journal.committed().borrow();
        let entries = self.journal.read(self.publisher.image().end_offset, usize::MAX).unwrap();
        let committed: Vec<_> =
            entries.into_iter().filter(|entry| entry.position.0 < end).collect();
        self.publisher.on_commit(&committed);
    }

    async fn register(&self) {
        let registered =
            tokio::join!(self.handle.submit(registration(1, 1)), async { self.publish() });
        registered.0.unwrap().unwrap();
    }

    fn create_request(&self, name: &str) -> CreateTopicsParams {
        CreateTopicsParams { topics: vec![NewTopic::with_defaults(name)], ..Default::default() }
    }
}

#[test]
fn a_response_waits_until_the_local_image_has_the_change() {
    on_virtual_time(async {
        let fixture = start_controller().await;
        fixture.register().await;
        let mut response = Box::pin(fixture.handle.submit(fixture.create_request("t")));
        tokio::select! {
            biased;
            _ = &mut response => panic!("responded before the change was applied"),
            () = tokio::task::yield_now() => {}
        }
        assert!(fixture.handle.image().topic("t").is_none(), "committed, but not applied here");
        fixture.publish();
        let results = response.await.unwrap();
        assert!(results[0].result.is_ok());
        assert!(fixture.handle.image().topic("t").is_some());
        // A rejection writes nothing, so it needs no further publication.
        let again = fixture.handle.submit(fixture.create_request("t")).await.unwrap();
        assert_eq!(code_and_message(&again[0].result).0, 36);
    });
}

#[test]
fn a_new_leadership_starts_from_the_committed_image() {
    on_virtual_time(async {
        let fixture = start_controller().await;
        fixture.register().await;
        fixture.journal.hold_commits();
        let mut lost = Box::pin(fixture.handle.submit(fixture.create_request("lost")));
        tokio::select! {
            biased;
            _ = &mut lost => panic!("responded before the change was committed"),
            () = tokio::task::yield_now() => {}
        }
        fixture.journal.truncate_to(1);
        fixture.journal.become_leader(2);
        assert_eq!(lost.await, Err(SubmitError::Interrupted));
        let mut state = fixture.runtime.state();
        let is_leading = |state: &ottla_base::machine::RuntimeState| {
            *state == ottla_base::machine::RuntimeState::Leading { epoch: 2 }
        };
        state.wait_for(is_leading).await.unwrap();
        let check = CreateTopicsParams { validate_only: true, ..fixture.create_request("lost") };
        let results = fixture.handle.submit(check).await.unwrap();
        assert!(results[0].result.is_ok(), "{results:?}");
    });
}

/// A request whose response is the number of those that were decided before it.
struct CountingRequest<'a, const IS_FROM_NODE: bool>(&'a ControllerHandle, &'a Cell<usize>);

impl<const IS_FROM_NODE: bool> ControllerRequest for CountingRequest<'_, IS_FROM_NODE> {
    const IS_FROM_NODE: bool = IS_FROM_NODE;
    type Response = usize;

    fn plan(
        &self,
        _: &Image,
        _: &mut ControllerSoftState,
        _: &ControllerContext<'_>,
    ) -> ControllerResult<usize> {
        assert!(self.0.turn.try_lock().is_err(), "decided out of turn");
        ControllerResult::without_records(self.1.replace(self.1.get() + 1))
    }
}

#[test]
fn a_nodes_request_is_decided_before_those_of_waiting_clients() {
    on_virtual_time(async {
        let fixture = start_controller().await;
        fixture.register().await;
        let (handle, count) = (&fixture.handle, &Cell::new(0));
        let turn = handle.turn.lock().await;
        let (first, second, node, ()) = tokio::join!(
            handle.submit(CountingRequest::<false>(handle, count)),
            handle.submit(CountingRequest::<false>(handle, count)),
            handle.submit(CountingRequest::<true>(handle, count)),
            async { drop(turn) },
        );
        assert_eq!([node, first, second], [Ok(0), Ok(1), Ok(2)]);
    });
}

/// A node's request that holds its thread for 100 ms.
struct SlowRequest;

impl ControllerRequest for SlowRequest {
    const IS_FROM_NODE: bool = true;
    type Response = ();

    fn plan(
        &self,
        _: &Image,
        _: &mut ControllerSoftState,
        _: &ControllerContext<'_>,
    ) -> ControllerResult<()> {
        // The first poll moves the clock, and fires no timer.
        let advance = pin!(tokio::time::advance(Duration::from_millis(100)));
        let _ = advance.poll(&mut task::Context::from_waker(Waker::noop()));
        ControllerResult::without_records(())
    }
}

#[test]
fn timers_fire_between_the_long_decisions_for_a_rack_of_brokers() {
    on_virtual_time(async {
        let (fixture, env) = (start_controller().await, simulated_env(2));
        for _ in 0..30 {
            let handle = fixture.handle.clone();
            env.tasks.spawn_control(async move { handle.submit(SlowRequest).await });
        }
        env.clock.sleep(Duration::from_millis(200)).await;
        let woken_at = env.clock.now().0;
        assert!(woken_at <= Duration::from_millis(400), "{woken_at:?}");
    });
}

#[test]
fn the_driver_waits_for_its_turn() {
    on_virtual_time(async {
        let fixture = start_controller().await;
        let mut state = fixture.runtime.state();
        state.mark_unchanged();
        let turn = fixture.handle.turn.lock().await;
        fixture.journal.become_leader(2);
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        assert!(!state.has_changed().unwrap());
        drop(turn);
        let leading = ottla_base::machine::RuntimeState::Leading { epoch: 2 };
        state.wait_for(|state| *state == leading).await.unwrap();
    });
}
