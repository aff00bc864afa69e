"""ACLs and their filters, in the protocol's numbers."""

from enum import IntEnum
from typing import NamedTuple

from connection import Connection
from runner import eventually, expect

Resource = IntEnum("Resource", "ANY TOPIC GROUP CLUSTER TRANSACTIONAL_ID DELEGATION_TOKEN USER")
Operation = IntEnum(
    "Operation",
    "ANY ALL READ WRITE CREATE DELETE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE"
    " CREATE_TOKENS DESCRIBE_TOKENS TWO_PHASE_COMMIT",
)
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3


class Acl(NamedTuple):
    principal: str | None
    operation: int
    name: str | None
    resource: int = Resource.TOPIC
    pattern: int = LITERAL
    permission: int = ALLOW
    host: str | None = "*"

    def creation(self) -> dict:
        resource = {"resource_type": self.resource, "resource_name": self.name, "resource_pattern_type": self.pattern}
        entry = {"principal": self.principal, "host": self.host}
        return resource | entry | {"operation": self.operation, "permission_type": self.permission}

    def filter(self) -> dict:
        resource = {"resource_type_filter": self.resource, "resource_name_filter": self.name}
        entry = {"pattern_type_filter": self.pattern, "principal_filter": self.principal, "host_filter": self.host}
        return resource | entry | {"operation": self.operation, "permission_type": self.permission}


def described(admin: Connection, wanted: Acl) -> set[Acl]:
    answer = admin.call("DescribeAcls", 3, **wanted.filter())
    expect(answer.error_code, 0, "DescribeAcls")
    return {
        Acl(
            one.principal,
            one.operation,
            on.resource_name,
            on.resource_type,
            on.pattern_type,
            one.permission_type,
            one.host,
        )
        for on in answer.resources
        for one in on.acls
    }


def create(admin: Connection, *acls: Acl) -> None:
    """Returns when the broker of this connection has the ACLs."""
    results = admin.call("CreateAcls", 3, creations=[acl.creation() for acl in acls]).results
    expect({result.error_code for result in results}, {0}, "CreateAcls")
    eventually(lambda: expect(described(admin, acls[-1]), {acls[-1]}, "the last ACL"))


def delete(admin: Connection, acl: Acl) -> None:
    (result,) = admin.call("DeleteAcls", 3, filters=[acl.filter()]).filter_results
    expect((result.error_code, len(result.matching_acls)), (0, 1), "DeleteAcls")
    eventually(lambda: expect(described(admin, acl), set(), "the deleted ACL"))
