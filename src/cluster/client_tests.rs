//! The client against controllers whose every byte the test writes.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use ottla_base::env::{Env, Stream};
use ottla_controller::AllocateProducerIdsParams;

const ADDRESS: &str = "127.0.0.1:9093";

/// Answers each AllocateProducerIds with `code`, until the client closes the connection.
async fn answer_all(mut stream: Stream, code: ErrorCode) -> io::Result<()> {
    loop {
        let size = stream.read_u32().await?;
        let mut request = vec![0; size as usize];
        stream.read_exact(&mut request).await?;
        // Apart from the correlation id and the error code, all fields are zero.
        let mut response = [0_u8; 28];
        response[..4].copy_from_slice(&24_u32.to_be_bytes());
        response[4..8].copy_from_slice(&request[4..8]);
        response[13..15].copy_from_slice(&(code as i16).to_be_bytes());
        stream.write_all(&response).await?;
    }
}

#[tokio::test(start_paused = true)]
async fn the_active_controller_is_found_behind_an_address_that_stands_for_several() {
    let env = Env::simulated(0);
    let listener = env.net.bind(ADDRESS.parse().unwrap()).unwrap().listen().unwrap();
    let balancer = async {
        for code in [ErrorCode::NotController, ErrorCode::None] {
            let _ = answer_all(listener.accept().await.unwrap().0, code).await;
        }
    };
    let leader = QuorumLeader { address: Some(ADDRESS.to_owned()), ..QuorumLeader::default() };
    let (_sender, leader) = watch::channel(leader);
    let connector = PeerConnector::plaintext(&env);
    let client = ControllerClient::new(&connector, "cluster".into(), Arc::default(), leader, None);
    let request = AllocateProducerIdsParams { broker: BrokerId(1), broker_epoch: 0 };
    let result = tokio::select! {
        biased;
        result = client.submit(request, env.clock.deadline_in(Duration::from_secs(5))) => result,
        () = balancer => panic!("the connection to the active controller was closed"),
    };
    assert_eq!(result.err().map(|error| error.to_string()), None);
}

#[test]
fn a_voter_can_be_spared_if_a_caught_up_majority_remains_or_all_are_caught_up() {
    #[rustfmt::skip]
    let table: [(&[i64], bool); 9] = [
        (&[9_000],                             true),
        (&[9_000, 8_800],                      true),
        (&[9_000, 7_000],                      false),
        (&[8_000, 9_000, 8_800],               true),
        (&[7_999, 9_000, 8_800],               false),
        (&[9_000, 9_000, -1],                  false),
        (&[9_000, 9_000, 9_000, -1],           false),
        (&[9_000, 9_000, 9_000, 9_000, -1],    true),
        (&[9_000, 9_000, 9_000, 7_000, -1],    false),
    ];
    for (times, expected) in table {
        let progress = QuorumProgress { high_watermark: 0, caught_up_ms: times.to_vec() };
        assert_eq!(progress.can_spare_voter(), expected, "{times:?}");
    }
}
