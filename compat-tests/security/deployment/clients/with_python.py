"""with_python.py kafka-python|aiokafka LOGIN : writes a record, reads it in a group and prints it.

../../real_clients.py describes the login."""

import asyncio
import json
import ssl
import sys
from types import SimpleNamespace

login = SimpleNamespace(**json.loads(sys.argv[2]))
GROUP = {"group_id": login.topic, "auto_offset_reset": "earliest"}


def settings(token_provider) -> dict:
    protocol = "SASL_" * bool(login.mechanism) + ("SSL" if login.authority else "PLAINTEXT")
    result = {"bootstrap_servers": login.bootstrap, "security_protocol": protocol}
    if login.authority:
        result["ssl_context"] = ssl.create_default_context(cafile=login.authority)
    if login.key:
        result["ssl_context"].load_cert_chain(login.certificate, login.key)
    if login.mechanism:
        result |= {"sasl_mechanism": login.mechanism, "sasl_oauth_token_provider": token_provider}
        result |= {"sasl_plain_username": login.user, "sasl_plain_password": login.password}
    return result


def with_kafka_python() -> bytes:
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Provider(AbstractTokenProvider):
        def token(self) -> str:
            return login.password

    KafkaProducer(**settings(Provider())).send(login.topic, login.topic.encode()).get()
    return next(KafkaConsumer(login.topic, **GROUP, **settings(Provider()))).value


async def with_aiokafka() -> bytes:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider

    class Provider(AbstractTokenProvider):
        async def token(self) -> str:
            return login.password

    async with AIOKafkaProducer(**settings(Provider())) as producer:
        await producer.send_and_wait(login.topic, login.topic.encode())
    async with AIOKafkaConsumer(login.topic, **GROUP, **settings(Provider())) as consumer:
        return (await consumer.getone()).value


print((asyncio.run(with_aiokafka()) if sys.argv[1] == "aiokafka" else with_kafka_python()).decode())
