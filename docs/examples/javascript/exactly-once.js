// Writes exactly one receipt for each order. Run only one copy: KafkaJS does not tell the broker which member of the
// group commits, so only the transactional id can fence an old copy.
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { Kafka, Partitioners, logLevel } from "kafkajs";

const GROUP = "billing";
const kafka = new Kafka({
  brokers: (process.env.BOOTSTRAP_SERVERS ?? "127.0.0.1:9092").split(","),
  retry: { initialRetryTime: 20, maxRetryTime: 1000, retries: 30 },
  requestTimeout: 10000,
  logLevel: logLevel.ERROR,
});
const stopped = Promise.race([once(process, "SIGINT"), once(process, "SIGTERM")]);

/**
 * Writes the receipts for orders of one partition, and the offset behind them, in one transaction.
 * @param {import("kafkajs").Producer} producer
 * @param {number} partition
 * @param {import("kafkajs").KafkaMessage[]} orders
 * @returns {Promise<bigint>} the committed offset
 */
async function bill(producer, partition, orders) {
  const next = BigInt(orders[orders.length - 1].offset) + 1n;
  const transaction = await producer.transaction();
  // A send() to several partitions can lose records in a failover, so the receipts go to the orders' partition.
  const messages = orders.map(({ key, value }) => ({ partition, key, value: `paid for ${value}` }));
  const stored = await transaction.send({ topic: "receipts", messages });
  // KafkaJS silently drops records for a partition that does not exist.
  if (stored.length === 0) throw new Error(`receipts has no partition ${partition}; give it as many as orders`);
  const partitions = [{ partition, offset: String(next) }];
  await transaction.sendOffsets({ consumerGroupId: GROUP, topics: [{ topic: "orders", partitions }] });
  await transaction.commit();
  return next;
}

/**
 * Processes orders with new clients until a signal comes. Rejects at the first error.
 * @returns {Promise<void>}
 */
async function run() {
  const producer = kafka.producer({
    transactionalId: GROUP,
    transactionTimeout: 30000,
    createPartitioner: Partitioners.DefaultPartitioner,
  });
  const retry = { retries: 0, restartOnFailure: async () => false };
  const consumer = kafka.consumer({ groupId: GROUP, sessionTimeout: 10000, maxWaitTimeInMs: 500, retry });
  // After a rebalance KafkaJS may go back to an offset from before the last transaction.
  /** @type {Map<number, bigint>} */
  const committed = new Map();
  try {
    await producer.connect();
    // The first transaction fences an earlier producer, and ends the transaction that it left open. Only then are the
    // group's offsets final.
    await (await producer.transaction()).abort();
    await consumer.connect();
    await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
    await new Promise((resolve, reject) => {
      stopped.then(resolve);
      consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
      /** @type {import("kafkajs").EachBatchHandler} */
      const eachBatch = async ({ batch: { partition, messages } }) => {
        const orders = messages.filter(({ offset }) => BigInt(offset) >= (committed.get(partition) ?? 0n));
        if (orders.length > 0) committed.set(partition, await bill(producer, partition, orders));
      };
      consumer.run({ autoCommit: false, eachBatch }).catch(reject);
    });
  } finally {
    await consumer.disconnect();
    await producer.disconnect();
  }
}

/**
 * Returns whether the error, or one of its causes, says that the broker has fenced this producer.
 * @param {unknown} error
 * @returns {boolean}
 */
function isFenced(error) {
  if (!(error instanceof Error)) return false;
  return ("type" in error && error.type === "INVALID_PRODUCER_EPOCH") || isFenced(error.cause);
}

// KafkaJS cannot abort after a failed commit. A new producer settles the transaction instead.
for (;;) {
  try {
    await run();
    break;
  } catch (error) {
    if (isFenced(error)) throw error;
    console.error(`starting again: ${error}`);
    if (await Promise.race([stopped, setTimeout(500)])) break;
  }
}
