// reader.js BOOTSTRAP TOPIC
// Reads a topic in a group with KafkaJS, and prints "offset key" for each record. When records stop coming, it writes
// one with the key "last". It ends once it has read and committed that one.
const { CompressionTypes, Kafka, Partitioners, logLevel } = require("kafkajs");

const QUIET_MS = 500;
const DEADLINE_MS = 60000;

function fail(reason) {
  console.error(reason);
  process.exit(1);
}

async function main(bootstrap, topic) {
  const kafka = new Kafka({ brokers: bootstrap.split(","), logLevel: logLevel.NOTHING, retry: { retries: 10 } });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  const writeLast = () =>
    producer.send({ topic, compression: CompressionTypes.GZIP, messages: [{ key: "last", value: "1" }] }).catch(fail);
  let quiet;
  await new Promise((resolve) => {
    const eachMessage = async ({ message }) => {
      console.log(`${message.offset} ${message.key}`);
      clearTimeout(quiet);
      if (String(message.key) === "last") {
        await consumer.commitOffsets([{ topic, partition: 0, offset: String(Number(message.offset) + 1) }]);
        resolve();
      } else {
        quiet = setTimeout(writeLast, QUIET_MS);
      }
    };
    consumer.run({ eachMessage }).catch(fail);
  });
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
}

setTimeout(fail, DEADLINE_MS, "the last record did not come in time").unref();
main(...process.argv.slice(2)).catch(fail);
