//! Frames that no real client sends: malformed bodies for every API, invalid frames and headers,
//! and other protocols.

use crate::suites::differential::play::ApiVersions;
use crate::suites::differential::sample;
use crate::wire::codec::{encode, put_varint};
use crate::wire::connection::encode_frame;
use crate::wire::schema::{Message, Schemas, Versions};
use serde_json::json;

pub struct Attack {
    pub name: String,
    pub bytes: Vec<u8>,
}

/// Returns the attacks, grouped by test name.
pub fn all(
    schemas: &Schemas,
    api_versions: &ApiVersions,
) -> Result<Vec<(String, Vec<Attack>)>, String> {
    let mut tests = vec![
        ("the 4-byte Metadata body".to_string(), four_byte_bodies(schemas)?),
        ("frame lengths".into(), invalid_frame_lengths()),
        ("other protocols".into(), other_protocols()),
        ("headers".into(), invalid_headers(schemas)?),
    ];
    for (api, range) in api_versions {
        let message = schemas.request(api)?;
        tests.push((format!("bodies {api}"), malformed_bodies(schemas, api, message, *range)?));
        if message.flexible.contains(range.max) {
            tests.push((
                format!("tagged floods {api}"),
                tagged_field_floods(schemas, api, range.max)?,
            ));
        }
    }
    Ok(tests)
}

/// Four-byte bodies that declare up to 2^31-1 topics. A decoder that trusts the count would reserve
/// 154 GB.
fn four_byte_bodies(schemas: &Schemas) -> Result<Vec<Attack>, String> {
    let attack = |version: i16, count: i32| {
        let bytes = encode_frame(schemas, "Metadata", version, 1, &count.to_be_bytes())?;
        Ok(Attack { name: format!("v{version}, {count} topics"), bytes })
    };
    let counts = [i32::MAX, i32::MAX - 1, 1 << 30, 1_000_001, i32::MIN, -2];
    (0..=8).flat_map(|v| counts.map(|count| attack(v, count))).collect()
}

fn malformed_bodies(
    schemas: &Schemas,
    api: &str,
    message: &Message,
    advertised: Versions,
) -> Result<Vec<Attack>, String> {
    let mut attacks = Vec::new();
    let Versions { min, max } = advertised.intersect(message.valid);
    for version in min..=max {
        let encoded = encode(message, version, &sample::body(message, version, "a/b"))?;
        for (name, body) in sample::malformed_bodies(&encoded) {
            let bytes = encode_frame(schemas, api, version, 1, &body)?;
            attacks.push(Attack { name: format!("v{version} {name}"), bytes });
        }
    }
    Ok(attacks)
}

/// Sample bodies that end in very many or very large tagged fields.
fn tagged_field_floods(schemas: &Schemas, api: &str, version: i16) -> Result<Vec<Attack>, String> {
    let message = schemas.request(api)?;
    let mut body = encode(message, version, &sample::body(message, version, "a/b"))?.bytes;
    body.pop(); // Remove the tagged field count, which is 0.
    let with_tail = |name: &str, tail: Vec<u8>| -> Result<Attack, String> {
        let bytes = encode_frame(schemas, api, version, 1, &[body.as_slice(), &tail].concat())?;
        Ok(Attack { name: name.into(), bytes })
    };
    let flood = |count: u64, written: u64| {
        let mut tail = Vec::new();
        put_varint(&mut tail, count);
        for tag in 0..written {
            put_varint(&mut tail, tag + 1000);
            put_varint(&mut tail, 0);
        }
        tail
    };
    let mut long = flood(1, 0);
    put_varint(&mut long, 1000);
    put_varint(&mut long, u64::from(u32::MAX));
    Ok(vec![
        with_tail("2^32-1 promised", flood(u64::from(u32::MAX), 0))?,
        with_tail("2^31-1 promised, 100 sent", flood(i32::MAX as u64, 100))?,
        with_tail("20 000 empty ones", flood(20_000, 20_000))?,
        with_tail("a million empty ones", flood(1_000_000, 1_000_000))?,
        with_tail("one of 2^32-1 bytes", long)?,
        with_tail("the same one twice", vec![2, 0xe8, 7, 0, 0xe8, 7, 0])?,
    ])
}

/// A request that describes all broker configs, with documentation, 20,000 times.
pub fn repeated_describe_configs(schemas: &Schemas) -> Result<Attack, String> {
    let broker = json!({ "resourceType": 4, "resourceName": "1", "configurationKeys": null });
    let body = json!({
        "resources": vec![broker; 20_000], "includeSynonyms": true, "includeDocumentation": true,
    });
    let encoded = encode(schemas.request("DescribeConfigs")?, 4, &body)?;
    let bytes = encode_frame(schemas, "DescribeConfigs", 4, 1, &encoded.bytes)?;
    Ok(Attack { name: "DescribeConfigs".into(), bytes })
}

fn invalid_frame_lengths() -> Vec<Attack> {
    let lengths = [0, 1, 2, 7, 8, 9, -1, i32::MIN, i32::MAX, 104_857_601, 1_000_000_000];
    let attack = |length: i32| Attack {
        name: format!("a frame of {length} bytes"),
        bytes: [&length.to_be_bytes()[..], &[0xff; 64]].concat(),
    };
    lengths.map(attack).into()
}

fn other_protocols() -> Vec<Attack> {
    let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
    let hello = [hello.as_slice(), &[7; 500]].concat();
    let attack = |name: &str, bytes: &[u8]| Attack { name: name.into(), bytes: bytes.to_vec() };
    vec![
        attack("HTTP GET", b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"),
        attack("HTTP POST", b"POST / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc"),
        attack("HTTP/2", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
        attack("TLS client hello", &hello),
        attack("SSH", b"SSH-2.0-OpenSSH_9.2\r\n"),
        attack("nothing", b""),
        attack("one byte", b"\0"),
    ]
}

/// Headers with unknown API keys, unknown versions or invalid client ids.
fn invalid_headers(schemas: &Schemas) -> Result<Vec<Attack>, String> {
    let mut attacks = Vec::new();
    for key in [-1i16, i16::MIN, 4, 7, 95, 999, i16::MAX] {
        let header = [&key.to_be_bytes()[..], &[0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0]].concat();
        let bytes = [&(header.len() as i32).to_be_bytes()[..], &header].concat();
        attacks.push(Attack { name: format!("key {key}"), bytes });
    }
    for length in [i16::MAX, -2, i16::MIN] {
        let header = [&[0, 3, 0, 1, 0, 0, 0, 1][..], &length.to_be_bytes(), b"abc"].concat();
        let bytes = [&(header.len() as i32).to_be_bytes()[..], &header].concat();
        attacks.push(Attack { name: format!("a client id of {length} bytes"), bytes });
    }
    let invalid_utf8 = [&[0, 3, 0, 1, 0, 0, 0, 1, 0, 2, 0xff, 0xfe][..], &[0, 0, 0, 0]].concat();
    let bytes = [&(invalid_utf8.len() as i32).to_be_bytes()[..], &invalid_utf8].concat();
    attacks.push(Attack { name: "a client id that is no text".into(), bytes });
    let bytes = encode_frame(schemas, "ApiVersions", 99, 1, &[0xff; 40])?;
    attacks.push(Attack { name: "ApiVersions of the far future".into(), bytes });
    Ok(attacks)
}
