// Writes three records and reads them back as a consumer group.
//
//   npm install kafkajs
//   node example.js 127.0.0.1:9092
//
// For a cluster with TLS and authentication, set KAFKA_USER, KAFKA_PASSWORD, and NODE_EXTRA_CA_CERTS to the path of its ca.crt.

const { Kafka, Partitioners } = require('kafkajs');

const topic = 'greetings';
const { KAFKA_USER: username, KAFKA_PASSWORD: password } = process.env;
const security = username ? { ssl: true, sasl: { mechanism: 'scram-sha-512', username, password } } : {};

/** @returns {Promise<void>} */
async function main() {
  const kafka = new Kafka({ brokers: (process.argv[2] ?? '127.0.0.1:9092').split(','), ...security });
  const producer = kafka.producer({
    idempotent: true, // a retry does not write a record twice
    createPartitioner: Partitioners.DefaultPartitioner, // chooses the same partition for a key as the Java client
  });
  await producer.connect();
  const messages = ['hello', 'bonjour', 'hallo'].map((value) => ({ key: 'greeting', value }));
  await producer.send({ topic, messages });
  console.log(`wrote ${messages.length} records`);
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: 'readers', maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true }); // where a new group starts
  await new Promise((resolve, reject) => {
    let read = 0;
    consumer.run({
      eachMessage: async ({ message }) => {
        console.log(`read ${message.value}`);
        if (++read === messages.length) resolve();
      },
    }).catch(reject);
  });
  await consumer.disconnect(); // commits what was read, and leaves the group
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
