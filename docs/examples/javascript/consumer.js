// Prints each order at least once.
import { Kafka, logLevel } from "kafkajs";

const kafka = new Kafka({
  brokers: (process.env.BOOTSTRAP_SERVERS ?? "127.0.0.1:9092").split(","),
  retry: { initialRetryTime: 20, maxRetryTime: 1000, retries: 30 },
  requestTimeout: 10000,
  logLevel: logLevel.ERROR,
});
const consumer = kafka.consumer({ groupId: "shipping", sessionTimeout: 10000, maxWaitTimeInMs: 500 });
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => consumer.disconnect());

await consumer.connect();
await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
await consumer.run({
  // The client commits a record's offset only after this function has returned.
  eachMessage: async ({ message }) => console.log(`${message.key} ordered ${message.value}`),
});
