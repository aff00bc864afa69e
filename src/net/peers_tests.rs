//! A pool against a peer whose every byte the test writes.

use std::future::pending;

use tokio::io::AsyncWriteExt;

use super::*;
use ottla_base::env::{Env, Listener, Net, Random, SimNetwork, Stream};
use ottla_protocol::messages::{HeartbeatRequest, MetadataRequest};

const ADDRESS: &str = "10.0.0.1:9093";
const SECOND: Duration = Duration::from_secs(1);

struct Fixture {
    env: Env,
    pool: PeerPool,
    listener: Listener,
    network: SimNetwork,
}

impl Fixture {
    fn new() -> Self {
        let network = SimNetwork::new(Random::seeded(1), Duration::ZERO);
        let host = |id| Net::Sim(network.host([10, 0, 0, id].into()));
        let env = Env { net: host(2), ..Env::simulated(0) };
        let listener = host(1).bind(ADDRESS.parse().unwrap()).unwrap().listen().unwrap();
        Self {
            pool: PeerPool::new(&PeerConnector::plaintext(&env), PeerPurpose::Test, 2),
            env,
            listener,
            network,
        }
    }

    fn deadline(&self) -> Instant {
        self.env.clock.deadline_in(Duration::from_secs(1))
    }

    /// Returns the error code of the response.
    async fn call(&self) -> Result<i16, PeerError> {
        let request = HeartbeatRequest::default();
        Ok(self.pool.call(ADDRESS, &request, 0, self.deadline()).await?.error_code)
    }

    async fn long_poll(
        &self,
        interruption: impl Future<Output = ()>,
    ) -> Result<Option<i16>, PeerError> {
        Ok(self.poll(Succession::Replaces, interruption).await?.pop())
    }

    async fn poll(
        &self,
        succession: Succession,
        interruption: impl Future<Output = ()>,
    ) -> Result<Vec<i16>, PeerError> {
        let request = &HeartbeatRequest::default();
        let poll = LongPoll { request, version: 0, succession, silence_max: SECOND };
        let responses = self.pool.long_poll(ADDRESS, poll, interruption).await?;
        Ok(responses.iter().map(|it| it.error_code).collect())
    }

    async fn accept(&self) -> PeerConnection {
        PeerConnection::new(self.listener.accept().await.unwrap().0)
    }

    async fn accept_and_respond(&self, body: &[u8]) -> PeerConnection {
        let mut peer = self.accept().await;
        respond(&mut peer, body).await;
        peer
    }
}

async fn sleep(duration: Duration) {
    Clock::simulated(0).sleep(duration).await;
}

/// Reads a request, and returns the frame of its response.
async fn response(peer: &mut PeerConnection, body: &[u8]) -> Vec<u8> {
    let mut request = vec![0; peer.stream.read_u32().await.unwrap() as usize];
    peer.stream.read_exact(&mut request).await.unwrap();
    let size = (4 + body.len() as u32).to_be_bytes();
    [&size, &request[4..8], body].concat()
}

async fn respond(peer: &mut PeerConnection, body: &[u8]) {
    let frame = response(peer, body).await;
    peer.stream.write_all(&frame).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_reused_until_the_peer_closes_it() {
    let fixture = Fixture::new();
    let (code, mut peer) = tokio::join!(fixture.call(), fixture.accept_and_respond(&[0, 1]));
    assert_eq!(code.unwrap(), 1);
    assert_eq!(tokio::join!(fixture.call(), respond(&mut peer, &[0, 2])).0.unwrap(), 2);
    drop(peer);
    assert_eq!(tokio::join!(fixture.call(), fixture.accept_and_respond(&[0, 3])).0.unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_does_not_hold_up_the_next() {
    let fixture = Fixture::new();
    let peer = async { (fixture.accept().await, fixture.accept_and_respond(&[0, 7]).await) };
    let (first, second, _streams) = tokio::join!(fixture.call(), fixture.call(), peer);
    assert!(matches!(first, Err(PeerError::TimedOut)));
    assert_eq!(second.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn the_greeting_of_another_program_is_an_error() {
    let fixture = Fixture::new();
    let peer = async {
        let mut peer = fixture.accept().await;
        peer.stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        peer
    };
    assert!(matches!(tokio::join!(fixture.call(), peer).0, Err(PeerError::ForeignProtocol)));
}

#[tokio::test(start_paused = true)]
async fn a_response_that_claims_billions_of_elements_allocates_nothing() {
    let fixture = Fixture::new();
    let request = MetadataRequest::default();
    let call = fixture.pool.call(ADDRESS, &request, 1, fixture.deadline());
    let (result, _peer) = tokio::join!(call, fixture.accept_and_respond(&[0x7f, 0xff, 0xff, 0xff]));
    assert!(matches!(result, Err(PeerError::Decode(_))));
}

#[tokio::test(start_paused = true)]
async fn one_connection_remains_of_a_burst() {
    let fixture = Fixture::new();
    let peer = async {
        let (mut first, mut second) = (fixture.accept().await, fixture.accept().await);
        respond(&mut first, &[0, 0]).await;
        respond(&mut second, &[0, 0]).await;
        [first, second]
    };
    let (_, _, mut peers) = tokio::join!(fixture.call(), fixture.call(), peer);
    assert!(peers.iter_mut().all(PeerConnection::is_open));
    fixture.env.clock.sleep(SURPLUS_LIFETIME * 2).await;
    assert_eq!(peers.iter_mut().map(|peer| usize::from(peer.is_open())).sum::<usize>(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_request_without_time_for_a_second_round_trip_leaves_its_connection_to_the_next() {
    let fixture = Fixture::new();
    fixture.network.set_round_trip(SECOND * 7 / 10);
    assert!(matches!(fixture.call().await, Err(PeerError::TimedOut)));
    assert_eq!(tokio::join!(fixture.call(), fixture.accept_and_respond(&[0, 3])).0.unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_poll_keeps_its_connection_whether_it_is_answered_or_not() {
    for is_answered in [false, true] {
        let fixture = Fixture::new();
        assert_eq!(fixture.long_poll(sleep(SECOND / 2)).await.unwrap(), None);
        let mut peer = fixture.accept().await;
        let responding = async {
            let first = response(&mut peer, &[0, 1]).await;
            let second = response(&mut peer, &[0, 2]).await;
            let frames = if is_answered { [first, second].concat() } else { second };
            peer.stream.write_all(&frames).await.unwrap();
        };
        assert_eq!(tokio::join!(fixture.long_poll(pending()), responding).0.unwrap(), Some(2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_that_continues_gets_every_response_and_one_that_replaces_only_its_own() {
    use Succession::{Continues, Replaces};
    let fixture = Fixture::new();
    let again = |frame: &[u8], code| [&frame[..frame.len() - 1], &[code]].concat();
    let responding = async {
        let mut peer = fixture.accept().await;
        let first = response(&mut peer, &[0, 1]).await;
        peer.stream.write_all(&[again(&first, 1), again(&first, 2)].concat()).await.unwrap();
        let second = response(&mut peer, &[0, 3]).await;
        let third = response(&mut peer, &[0, 4]).await;
        peer.stream.write_all(&[second, again(&third, 4)].concat()).await.unwrap();
        let fourth = response(&mut peer, &[0, 6]).await;
        peer.stream.write_all(&[again(&third, 5), fourth].concat()).await.unwrap();
        peer
    };
    let polling = async {
        let mut codes = Vec::new();
        for succession in [Replaces, Continues, Continues, Replaces] {
            codes.push(fixture.poll(succession, pending()).await.unwrap());
        }
        codes
    };
    assert_eq!(tokio::join!(polling, responding).0, [vec![1], vec![2], vec![3, 4], vec![6]]);
}

#[tokio::test(start_paused = true)]
async fn a_poll_cannot_continue_on_another_connection() {
    let fixture = Fixture::new();
    let (code, peer) =
        tokio::join!(fixture.long_poll(pending()), fixture.accept_and_respond(&[0, 1]));
    assert_eq!(code.unwrap(), Some(1));
    drop(peer);
    assert_eq!(fixture.poll(Succession::Continues, pending()).await.unwrap(), [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_poll_waits_as_long_as_bytes_arrive() {
    let fixture = Fixture::new();
    let trickling = async {
        let mut peer = fixture.accept().await;
        for byte in response(&mut peer, &[0, 4]).await {
            sleep(SECOND / 2).await;
            peer.stream.write_u8(byte).await.unwrap();
        }
        peer
    };
    let (code, _peer) = tokio::join!(fixture.long_poll(sleep(SECOND)), trickling);
    assert_eq!(code.unwrap(), Some(4));
    assert!(matches!(fixture.long_poll(pending()).await, Err(PeerError::TimedOut)));
}

#[tokio::test(start_paused = true)]
async fn a_request_gets_past_a_response_that_fills_the_buffers() {
    let (own, other) = Stream::pair(8);
    let (mut own, mut peer) = (PeerConnection::new(own), PeerConnection::new(other));
    let request = HeartbeatRequest::default();
    let asking = async {
        own.send(&request_writer(&request, 0, ""), Succession::Replaces).await.unwrap();
        own.exchange(&request, 0, "").await.unwrap().error_code
    };
    let responding = async {
        respond(&mut peer, &[0; 100]).await;
        respond(&mut peer, &[0, 5]).await;
    };
    let clock = Clock::simulated(0);
    let both = async { tokio::join!(asking, responding).0 };
    assert_eq!(clock.timeout_at(clock.deadline_in(SECOND), both).await, Some(5));
}
