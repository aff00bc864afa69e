//! starter IMAGE: a starter (see ../../modules.py) for Testcontainers for Rust.

use testcontainers_modules::kafka::apache::{KAFKA_PORT, Kafka};
use testcontainers_modules::testcontainers::{ImageExt, runners::SyncRunner};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let image = std::env::args().nth(1).ok_or("no image is named")?;
    let (name, tag) = image.split_once(':').ok_or("the image has no tag")?;
    let kafka = Kafka::default().with_name(name).with_tag(tag).start()?;
    println!("STARTED 127.0.0.1:{}", kafka.get_host_port_ipv4(KAFKA_PORT)?);
    std::io::read_to_string(std::io::stdin())?;
    Ok(kafka.rm()?)
}
