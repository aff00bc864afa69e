//! A classic group member that is driven one request at a time, without retries.

use super::RESPONSE_TIMEOUT;
use crate::wire::codec::to_hex;
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use serde_json::{Value, json};

/// A group id and the broker that coordinates it.
#[derive(Clone, Copy)]
pub struct GroupEndpoint<'a> {
    pub schemas: &'a Schemas,
    pub address: &'a str,
    pub group: &'a str,
}

impl GroupEndpoint<'_> {
    pub fn connect(&self) -> Result<Connection, String> {
        Connection::open(self.address, RESPONSE_TIMEOUT)
    }

    /// Triggers the creation of the offsets topic and waits until the coordinator responds.
    pub fn wait_for_coordinator(&self) -> Result<(), String> {
        let mut connection = self.connect()?;
        let key = json!({ "key": self.group, "keyType": 0 });
        let member = json!({ "groupId": self.group, "memberId": "nobody", "generationId": 0 });
        for _ in 0..200 {
            connection.call(self.schemas, "FindCoordinator", 3, &key)?;
            let response = expect_body(connection.call(self.schemas, "Heartbeat", 4, &member)?)?;
            if error_code(&response) == UNKNOWN_MEMBER_ID {
                return Ok(());
            }
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        Err(format!("the coordinator of {} did not become available", self.group))
    }
}

pub struct Member<'a> {
    endpoint: GroupEndpoint<'a>,
    pub connection: Connection,
    pub id: String,
    pub generation: i64,
    pub rebalance_timeout_ms: i64,
    pub session_timeout_ms: i64,
    pub metadata: Vec<u8>,
    /// Before version 4, a member joins without first being assigned an id.
    pub join_version: i16,
}

/// The shortest session timeout that a broker allows by default.
pub const SESSION_TIMEOUT_MS: i64 = 6000;

impl<'a> Member<'a> {
    pub fn new(endpoint: GroupEndpoint<'a>) -> Result<Member<'a>, String> {
        Ok(Member {
            connection: endpoint.connect()?,
            endpoint,
            id: String::new(),
            generation: -1,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS,
            session_timeout_ms: SESSION_TIMEOUT_MS,
            metadata: b"metadata".to_vec(),
            join_version: 9,
        })
    }

    /// Creates a member that has completed a join.
    pub fn new_joined(endpoint: GroupEndpoint<'a>) -> Result<Member<'a>, String> {
        let mut member = Member::new_with_id(endpoint)?;
        member.join()?;
        Ok(member)
    }

    /// Creates a member that has been assigned an id but has not joined yet.
    pub fn new_with_id(endpoint: GroupEndpoint<'a>) -> Result<Member<'a>, String> {
        let mut member = Member::new(endpoint)?;
        member.send_join()?;
        let response = member.receive()?;
        expect_eq("the first join", error_code(&response), MEMBER_ID_REQUIRED)?;
        member.id = response["memberId"].as_str().ok_or("no member id")?.to_owned();
        Ok(member)
    }

    pub fn send_join(&mut self) -> Result<(), String> {
        let protocol = json!({ "name": "range", "metadata": to_hex(&self.metadata) });
        let body = json!({
            "groupId": self.endpoint.group, "sessionTimeoutMs": self.session_timeout_ms,
            "rebalanceTimeoutMs": self.rebalance_timeout_ms, "memberId": self.id,
            "protocolType": "consumer", "protocols": [protocol],
        });
        self.connection.send(self.endpoint.schemas, "JoinGroup", self.join_version, &body)
    }

    /// Reads a JoinGroup response, which must be successful. Returns the member list, which only
    /// the leader receives.
    pub fn receive_join(&mut self) -> Result<Vec<Value>, String> {
        let response = self.receive()?;
        expect_eq("a join", error_code(&response), NONE)?;
        self.generation = response["generationId"].as_i64().ok_or("no generation")?;
        Ok(response["members"].as_array().cloned().unwrap_or_default())
    }

    pub fn join(&mut self) -> Result<Vec<Value>, String> {
        self.send_join()?;
        self.receive_join()
    }

    /// Sends SyncGroup with the given assignments by member id.
    pub fn send_sync(&mut self, assignments: &[(&str, Vec<u8>)]) -> Result<(), String> {
        let entries = assignments.iter();
        let entries = entries
            .map(|(id, assignment)| json!({ "memberId": id, "assignment": to_hex(assignment) }));
        let body = json!({ "assignments": entries.collect::<Vec<_>>() });
        let body = self.add_identity(body, "generationId");
        self.connection.send(self.endpoint.schemas, "SyncGroup", 4, &body)
    }

    pub fn sync(&mut self, assignments: &[(&str, Vec<u8>)]) -> Result<i64, String> {
        self.send_sync(assignments)?;
        Ok(error_code(&self.receive()?))
    }

    pub fn heartbeat(&mut self) -> Result<i64, String> {
        let body = self.add_identity(json!({}), "generationId");
        Ok(error_code(&self.call("Heartbeat", 4, &body)?))
    }

    /// Commits one offset with `metadata` and returns the error code.
    pub fn commit(&mut self, metadata: &str) -> Result<i64, String> {
        let partition =
            json!({ "partitionIndex": 0, "committedOffset": 0, "committedMetadata": metadata });
        let body = json!({ "topics": [{ "name": super::TOPIC, "partitions": [partition] }] });
        let body = self.add_identity(body, "generationIdOrMemberEpoch");
        let response = self.call("OffsetCommit", 8, &body)?;
        Ok(error_code(&response["topics"][0]["partitions"][0]))
    }

    /// Runs `call` with a different member id and generation, then restores the real ones.
    pub fn with_identity(
        &mut self,
        id: &str,
        generation: i64,
        call: impl FnOnce(&mut Self) -> Result<i64, String>,
    ) -> Result<i64, String> {
        let original = (std::mem::replace(&mut self.id, id.to_owned()), self.generation);
        self.generation = generation;
        let code = call(self);
        (self.id, self.generation) = original;
        code
    }

    pub fn receive(&mut self) -> Result<Value, String> {
        expect_body(self.connection.receive(self.endpoint.schemas)?)
    }

    fn call(&mut self, api: &str, version: i16, request: &Value) -> Result<Value, String> {
        expect_body(self.connection.call(self.endpoint.schemas, api, version, request)?)
    }

    fn add_identity(&self, mut body: Value, generation_field: &str) -> Value {
        body["groupId"] = json!(self.endpoint.group);
        body["memberId"] = json!(self.id);
        body[generation_field] = json!(self.generation);
        body
    }
}

pub fn expect_body(response: Response) -> Result<Value, String> {
    match response {
        Response::Body(body) => Ok(body),
        other => Err(format!("expected a response, got {other:?}")),
    }
}

pub fn error_code(response: &Value) -> i64 {
    response["errorCode"].as_i64().unwrap_or(i64::MIN)
}

pub fn expect_eq(label: &str, actual: i64, expected: i64) -> Result<(), String> {
    if actual == expected {
        Ok(())
    } else {
        Err(format!("{label}: got {actual}, expected {expected}"))
    }
}

pub const UNKNOWN_SERVER_ERROR: i64 = -1;
pub const NONE: i64 = 0;
pub const OFFSET_METADATA_TOO_LARGE: i64 = 12;
pub const ILLEGAL_GENERATION: i64 = 22;
pub const UNKNOWN_MEMBER_ID: i64 = 25;
pub const REBALANCE_IN_PROGRESS: i64 = 27;
pub const MEMBER_ID_REQUIRED: i64 = 79;
