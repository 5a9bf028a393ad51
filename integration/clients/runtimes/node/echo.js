// An echo client with kafkajs. The protocol is documented in ../doc.go.

const readline = require('node:readline');
const { Kafka, Partitioners, logLevel } = require('kafkajs');

/**
 * @param {string} brokers
 * @param {string} topic
 * @returns {Promise<void>}
 */
async function main(brokers, topic) {
  const kafka = new Kafka({
    brokers: brokers.split(','),
    retry: { maxRetryTime: 1000, retries: 100 },
    logLevel: logLevel.WARN,
    logCreator: () => ({ log }) => console.error(`${log.message} ${log.error ?? ''}`),
  });
  const common = { metadataMaxAge: 1000, allowAutoTopicCreation: false };
  const consumer = kafka.consumer({
    ...common, groupId: topic, maxWaitTimeInMs: 500, sessionTimeout: 6000, heartbeatInterval: 1000,
  });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });

  // kafkajs reads only in a group, and a member that joins again repeats the records that it had not committed.
  const seen = new Set();
  await consumer.run({
    eachMessage: async ({ partition, message }) => {
      const position = `${partition}:${message.offset}`;
      if (!seen.has(position)) console.log(`got ${message.value}`);
      seen.add(position);
    },
  });

  const producer = kafka.producer({ ...common, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  console.log('ok');
  for await (const line of readline.createInterface({ input: process.stdin })) {
    if (line === 'stop') {
      await consumer.disconnect();
    } else {
      const [partition, value] = line.split(' ');
      await producer.send({ topic, messages: [{ partition: Number(partition), value }] });
    }
    console.log('ok');
  }
  process.exit(0);
}

main(process.argv[2], process.argv[3]);
