//! ZooKeeper's four-letter words, with which health checks ask a controller that stands in for it.
//! An answer has only those of ZooKeeper's lines that are true of a controller.

use super::ControllerApis;
use super::role::Role as _;

/// A broker that asks `srvr` knows the controller by the name Ottla, in either of these.
const VERSION: &str = concat!("none, this is Ottla ", env!("CARGO_PKG_VERSION"));
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n\
                           Ottla waits for the other controllers\n";

/// `controller` is `None` while the node looks for its cluster.
pub fn answer(word: [u8; 4], controller: Option<&ControllerApis>) -> Option<String> {
    let serving = controller.and_then(|controller| Some((controller, mode(controller)?)));
    Some(match (&word, serving) {
        (b"ruok", _) => "imok".to_owned(),
        (b"srvr" | b"stat", Some((_, mode))) => {
            format!("Zookeeper version: {VERSION}\nMode: {mode}\n")
        }
        (b"mntr", Some((_, mode))) => format!("zk_version\t{VERSION}\nzk_server_state\t{mode}\n"),
        (b"isro", Some(_)) => "rw".to_owned(),
        (b"dump", Some((controller, _))) => {
            let image = controller.image();
            let nodes = image.alive_brokers().map(|it| format!("\t/brokers/ids/{}\n", it.id));
            format!("ephemeral nodes dump:\n{}", nodes.collect::<Vec<_>>().concat())
        }
        (b"srvr" | b"stat" | b"mntr" | b"isro" | b"dump", None) => NOT_SERVING.to_owned(),
        _ => return None,
    })
}

/// Returns `None` while the quorum has no leader.
fn mode(controller: &ControllerApis) -> Option<&'static str> {
    let leader_id = controller.quorum.leader().borrow().node_id?;
    Some(match leader_id == controller.id.0 {
        true if controller.is_sole_voter() => "standalone",
        true => "leader",
        false => "follower",
    })
}
