import { Kafka, Partitioners, logLevel } from "kafkajs";

const kafka = new Kafka({
  brokers: (process.env.BOOTSTRAP_SERVERS ?? "127.0.0.1:9092").split(","),
  retry: { initialRetryTime: 20, maxRetryTime: 1000, retries: 30 },
  requestTimeout: 10000,
  logLevel: logLevel.ERROR,
});
const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });

await producer.connect();
for (const [key, value] of [["alice", "a book"], ["carol", "a pen"], ["alice", "a lamp"]]) {
  const [stored] = await producer.send({ topic: "orders", messages: [{ key, value }] });
  console.log(`stored in partition ${stored.partition} at offset ${stored.baseOffset}`);
}
await producer.disconnect();
