"""The node that most tests share. It has an authorizer, and a listener for each way to connect."""

import json
import shutil
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import keys
from connection import SECRET, password_of
from plan import once
from server import AUTHORIZER, BEARER_MODULE, MECHANISMS, PACKAGE, Node

SESSION_MS = 2500
TOKEN_KEY = f"tokens-{SECRET}"
KEY_PASSWORD = f"key-{SECRET}"
ONE_CIPHER = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
ISSUER = {"aud": "kafka", "iss": "https://issuer.example"}


def key_store(path) -> dict[str, object]:
    return {"ssl.keystore.location": path, "ssl.keystore.password": keys.STORE_PASSWORD}


def trust_store() -> dict[str, object]:
    return {"ssl.truststore.location": keys.authority(), "ssl.truststore.type": "PEM"}


@once
def key_set_url() -> str:
    body = json.dumps(keys.key_set()).encode()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    issuer = HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=issuer.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{issuer.server_port}/keys"


def listen_for_signed_tokens(node: Node) -> None:
    settings = {
        "oauthbearer.sasl.jaas.config": f"{BEARER_MODULE} required;",
        "oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        "sasl.oauthbearer.jwks.endpoint.url": key_set_url(),
        "sasl.oauthbearer.expected.audience": f"other,{ISSUER['aud']}",
        "sasl.oauthbearer.expected.issuer": ISSUER["iss"],
    }
    node.listen("JWKS", "SASL_PLAINTEXT", ("OAUTHBEARER",), settings)
    node.java_properties["org.apache.kafka.sasl.oauthbearer.allowed.urls"] = key_set_url()


def listen_with_tls(node: Node) -> None:
    """Every listener inherits `ssl.client.auth=required`, unless it says otherwise or has SASL."""
    broker, anybody = keys.broker(), {"ssl.client.auth": "none"}
    store = key_store(broker.pkcs12)
    node.settings |= {"ssl.client.auth": "required"} | trust_store()
    node.listen("SASL_TLS", "SASL_SSL", MECHANISMS, store)
    node.listen("SASL_MUTUAL", "SASL_SSL", ("PLAIN",), store | {"ssl.client.auth": "required"})
    node.listen("TLS", "SSL", (), store | {"ssl.client.auth": "requested"})
    node.listen("MUTUAL", "SSL", (), store | {"ssl.principal.mapping.rules": "RULE:^CN=(.*?),O=Acme$/$1/U,DEFAULT"})
    node.listen(
        "NARROW", "SSL", (), store | anybody | {"ssl.enabled.protocols": "TLSv1.2", "ssl.cipher.suites": ONE_CIPHER}
    )
    node.listen("JKS", "SSL", (), key_store(broker.jks(KEY_PASSWORD)) | anybody | {"ssl.key.password": KEY_PASSWORD})
    pem = anybody | {"ssl.keystore.type": "PEM"}
    node.listen("PEM", "SSL", (), pem | {"ssl.keystore.location": broker.pem})
    inline = {
        "ssl.keystore.key": broker.key.read_text(),
        "ssl.keystore.certificate.chain": broker.certificate.read_text(),
    }
    node.listen("INLINE", "SSL", (), pem | inline)
    for name in ("WATCHED", "RELOADED", "MOVED"):
        node.listen(name, "SSL", (), anybody | key_store(shutil.copy(broker.pkcs12, node.directory / f"{name}.p12")))


@once
def node() -> Node:
    hour = 3_600_000
    sessions = {"group.consumer.session.timeout.ms": hour, "group.consumer.max.session.timeout.ms": hour}
    node = Node("shared", AUTHORIZER | sessions | {"delegation.token.secret.key": TOKEN_KEY})
    node.format_options = [
        f"--add-scram={name}=[name=alice,password={password_of('alice')}]" for name in MECHANISMS[1:3]
    ]
    node.listen("CONTROLLER", "SASL_PLAINTEXT", ("PLAIN", "OAUTHBEARER"))
    node.listen("OPEN", "PLAINTEXT")
    node.listen("SASL", "SASL_PLAINTEXT", MECHANISMS)
    node.listen("BRIEF", "SASL_PLAINTEXT", MECHANISMS, {"plain.connections.max.reauth.ms": SESSION_MS})
    listen_for_signed_tokens(node)
    listen_with_tls(node)
    return node.start()
