import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { startCluster } from "./cluster.js";

const { Kafka, Partitioners, logLevel } = kafkajs;

test("no order is lost when the leader dies", { timeout: 120_000 }, async (t) => {
  const cluster = await startCluster(3);
  const kafka = new Kafka({ brokers: cluster.brokers, logLevel: logLevel.NOTHING });
  const admin = kafka.admin();
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  const consumer = kafka.consumer({ groupId: "shop", maxWaitTimeInMs: 100 });
  t.after(async () => {
    await Promise.allSettled([admin, producer, consumer].map((client) => client.disconnect()));
    await cluster.stop();
  });

  await admin.connect();
  await admin.createTopics({ topics: [{ topic: "orders", numPartitions: 1, replicationFactor: 3 }] });
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "a book" }] });
  const { topics } = await admin.fetchTopicMetadata({ topics: ["orders"] });
  const { leader } = topics[0].partitions[0];
  await cluster.control("kill", leader);
  await producer.send({ topic: "orders", messages: [{ value: "a lamp" }] });

  await consumer.connect();
  await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
  const orders = [];
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ message }) => {
      orders.push(message.value.toString());
      if (orders.length === 2) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  assert.deepEqual(orders, ["a book", "a lamp"]);
});
