from confluent_kafka import Consumer, Producer


def test_an_order_arrives(ottla_broker):
    config = {"bootstrap.servers": ottla_broker.bootstrap_servers}
    producer = Producer(config)
    producer.produce("orders", "tea")
    producer.flush()

    consumer = Consumer({**config, "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    message = consumer.poll(30)
    consumer.close()
    assert message.value() == b"tea"
