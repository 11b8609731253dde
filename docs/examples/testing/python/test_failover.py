from itertools import islice

from kafka import KafkaConsumer, KafkaProducer


def test_no_order_is_lost_when_the_leader_dies(highwater_cluster):
    cluster = highwater_cluster
    cluster.create_topic("orders")

    producer = KafkaProducer(bootstrap_servers=cluster.bootstrap, acks="all")
    producer.send("orders", b"a book").get(timeout=30)
    cluster.kill(cluster.leader("orders"))
    producer.send("orders", b"a lamp").get(timeout=30)
    producer.close()

    consumer = KafkaConsumer(
        "orders", bootstrap_servers=cluster.bootstrap, auto_offset_reset="earliest", consumer_timeout_ms=30_000
    )
    orders = [record.value for record in islice(consumer, 2)]
    consumer.close()
    assert orders == [b"a book", b"a lamp"]
