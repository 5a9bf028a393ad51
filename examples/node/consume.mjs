import { Kafka, logLevel } from 'kafkajs';

const kafka = new Kafka({ brokers: ['127.0.0.1:9092'], logLevel: logLevel.WARN });
const consumer = kafka.consumer({ groupId: 'readers', maxWaitTimeInMs: 1000 });
consumer.on(consumer.events.CRASH, ({ payload }) => {
  if (!payload.restart) process.exitCode = 1;
});
await consumer.connect();
await consumer.subscribe({ topics: ['carts'], fromBeginning: true });
await consumer.run({
  // A record is committed only after this function has returned.
  eachMessage: async ({ message }) => {
    console.log(`received ${message.value}`);
  },
});
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => consumer.disconnect());
}
