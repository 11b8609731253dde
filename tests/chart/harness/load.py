"""A producer of librdkafka, which reaches the brokers through the Service and a DNS cache."""

import time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from harness.release import PARTITIONS, SERVICE
from harness.shell import in_background, step, wait_for

INSIDE = {"bootstrap.servers": SERVICE}
# With its defaults, librdkafka waits for a minute before it gives a silent broker up.
IMPATIENT = INSIDE | {"socket.timeout.ms": 10000, "socket.connection.setup.timeout.ms": 5000,
                      "topic.metadata.refresh.interval.ms": 5000}
# An outdated name in a DNS cache stalls writes for 20 to 30 seconds. A busy host stays well below this bound.
STALL_SECONDS = 10


class Load:
    """Writes 25 numbered records a second to all partitions of a topic, and checks that each is there once."""

    def __init__(self, settings=INSIDE, topic="orders"):
        self.settings, self.topic = settings, topic
        self.producer = Producer(settings | {"enable.idempotence": True, "message.timeout.ms": 0, "log_level": 0})
        self.sent, self.unacknowledged, self.errors, self.longest_wait = 0, set(), [], 0
        self.is_running = True
        self.thread = in_background(self.write)
        self.wait_for_writes(PARTITIONS)
        # The first writes also wait for the connections and the producer's id.
        self.longest_wait = 0

    def write(self):
        while self.is_running:
            self.unacknowledged.add(self.sent)
            self.producer.produce(self.topic, f"{self.sent:1000}", partition=self.sent % PARTITIONS,
                                  on_delivery=self.note_delivery)
            self.sent += 1
            self.producer.poll(0)
            time.sleep(0.04)

    def note_delivery(self, error, record):
        if error:
            self.errors.append(error)
        self.longest_wait = max(self.longest_wait, record.latency() or 0)
        self.unacknowledged.remove(int(record.value()))

    def wait_for_writes(self, count=50):
        """Waits until this many further records are acknowledged, and all earlier ones."""
        end = self.sent + count
        wait_for("the writes go on", lambda: self.sent >= end and min(self.unacknowledged.copy(), default=end) >= end)
        assert not self.errors, self.errors[:5]

    def check(self, settings=None, may_stall=False):
        """Ends the writes, and reads all records. A story with an outage passes `may_stall`."""
        self.is_running = False
        self.thread.join()
        assert self.producer.flush(120) == 0 and not self.errors, self.errors[:5]
        read = self.read(settings or self.settings)
        assert sorted(read) == list(range(self.sent)), f"{self.sent} records were written, and {len(read)} read"
        step(f"all {self.sent} records are there once; the longest wait of a write was {self.longest_wait:.2f} s")
        assert may_stall or self.longest_wait < STALL_SECONDS, f"a write waited for {self.longest_wait:.1f} s"

    def read(self, settings):
        consumer = Consumer(settings | {"group.id": "shop", "enable.auto.commit": False, "enable.partition.eof": True,
                                        "log_level": 0})
        consumer.assign([TopicPartition(self.topic, number, 0) for number in range(PARTITIONS)])
        numbers, ended = [], set()
        while len(ended) < PARTITIONS:
            record = consumer.poll(120)
            assert record is not None, f"only the partitions {ended} could be read"
            if record.error():
                assert record.error() == KafkaError._PARTITION_EOF, record.error()
                ended.add(record.partition())
            else:
                numbers.append(int(record.value()))
        consumer.close()
        return numbers
