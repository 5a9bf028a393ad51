const { Kafka, Partitioners, logLevel } = require('kafkajs');

const PARTITIONS = 3;

/**
 * Runs an idempotent producer and a consumer group. Both recover by themselves, so every rejection is a failure.
 * @param {import('./workload').Workload} workload
 */
async function run(workload) {
  const { name: topic, username, password } = workload;
  const kafka = new Kafka({
    brokers: workload.addresses,
    ssl: workload.secure,
    sasl: workload.secure ? { mechanism: 'scram-sha-512', username, password } : undefined,
    retry: { maxRetryTime: 1000, retries: 100 },
    logLevel: logLevel.WARN,
    logCreator: () => ({ log }) => console.error(`${topic}: ${log.message} ${log.error ?? ''}`),
  });

  // After a crash the consumer joins as a new member, and the group waits until the session of the old one has expired.
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 500, sessionTimeout: 6000, heartbeatInterval: 1000 });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  await consumer.run({ eachMessage: ({ message }) => workload.process(message.value) });

  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await workload.produce(async (number) => {
    await producer.send({ topic, messages: [{ partition: number % PARTITIONS, value: String(number) }] });
    return true;
  });
  await workload.awaitClose();
  await producer.disconnect();
  await consumer.disconnect();
}

module.exports = { run };
