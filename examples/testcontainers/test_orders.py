from confluent_kafka import Producer
from testcontainers.kafka import KafkaContainer


def test_an_order_is_delivered():
    with KafkaContainer("confluentinc/cp-kafka:7.6.0") as kafka:
        errors = []
        producer = Producer({"bootstrap.servers": kafka.get_bootstrap_server()})
        producer.produce("orders", "tea", on_delivery=lambda error, _: errors.append(error))
        producer.flush(30)
        assert errors == [None]
