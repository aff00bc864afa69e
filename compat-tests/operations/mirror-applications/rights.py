"""A move over SASL_SSL, by a user who has only the rights that it needs."""

import subprocess

from clusters import WORK, Cluster, Mirror, free_port, start_ottla
from sources import expect_words, move
from verdicts import eventually, expect

KEY, CERTIFICATE = WORK / "key.pem", WORK / "certificate.pem"
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SOURCE_RIGHTS = {"--cluster": "Describe", "--topic=*": "Read DescribeConfigs", "--group=*": "Describe", "--transactional-id=*": "Describe"}
TARGET_RIGHTS = {"--cluster": "Alter", "--topic=*": "Read AlterConfigs", "--group=*": "Read"}


def secured_settings():
    if not KEY.exists():
        words = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=broker -addext subjectAltName=IP:127.0.0.1".split()
        subprocess.run([*words, "-addext", "basicConstraints=CA:FALSE", "-keyout", KEY, "-out", CERTIFICATE], check=True)
        KEY.write_text(KEY.read_text() + CERTIFICATE.read_text())
    return {
        "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SASL_SSL://127.0.0.1:{free_port()}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{MODULE} user_mover="secret";',
        "sasl.enabled.mechanisms": "PLAIN",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": KEY,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }


def as_mover(cluster, rights):
    for resource, operations in rights.items():
        cluster.tool("acls", "--add", "--allow-principal=User:mover", resource, *(f"--operation={it}" for it in operations.split()))
    login = {"security.protocol": "SASL_SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": CERTIFICATE}
    login |= {"sasl.mechanism": "PLAIN", "sasl.jaas.config": f'{MODULE} username="mover" password="secret";'}
    return Cluster(cluster.listeners, login)


def acls_of(cluster):
    return sorted(cluster.tool("acls", "--list", "--topic=secrets").split("\n"))


def moves_with_acls_and_the_least_rights(kafka):
    with start_ottla(secured_settings()) as ottla:
        source, target = as_mover(kafka, SOURCE_RIGHTS), as_mover(ottla, TARGET_RIGHTS)
        ottla.tool("acls", "--add", "--allow-principal=User:former", "--topic=secrets")
        kafka.tool("acls", "--add", "--allow-principal=User:alice", "--deny-principal=User:bob", "--topic=secrets")
        eventually(lambda: expect_words(str(acls_of(kafka)), "alice", "bob"))
        expect_words(Mirror(source, target, "secrets").run("--follow", code=1), "The source has ACLs")
        move(source, target, "secrets", "--acls")
        expect(acls_of(ottla), acls_of(kafka))
        expect_words(ottla.tool("transactions", "list"), "secrets")
