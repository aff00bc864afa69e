//! A pool against a peer whose every byte the test writes.

use super::*;
use ottla_base::env::{Env, Listener};
use ottla_protocol::messages::{HeartbeatRequest, MetadataRequest};

const ADDRESS: &str = "127.0.0.1:9093";

struct Fixture {
    env: Env,
    pool: PeerPool,
    listener: Listener,
}

impl Fixture {
    fn new() -> Self {
        let env = Env::simulated(0);
        let listener = env.net.bind(ADDRESS.parse().unwrap()).unwrap().listen().unwrap();
        Self {
            pool: PeerPool::new(&PeerConnector::plaintext(&env), PeerPurpose::Test, 2),
            env,
            listener,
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

    async fn accept(&self) -> PeerConnection {
        PeerConnection::new(self.listener.accept().await.unwrap().0)
    }

    async fn accept_and_respond(&self, body: &[u8]) -> PeerConnection {
        let mut peer = self.accept().await;
        respond(&mut peer, body).await;
        peer
    }
}

async fn respond(peer: &mut PeerConnection, body: &[u8]) {
    let request = peer.read_frame().await.unwrap();
    let size = (4 + body.len() as u32).to_be_bytes();
    peer.stream.write_all(&[&size, &request[4..8], body].concat()).await.unwrap();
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
