import { Kafka, Partitioners, logLevel } from 'kafkajs';

const kafka = new Kafka({ brokers: ['127.0.0.1:9092'], logLevel: logLevel.WARN });
const producer = kafka.producer({
  idempotent: true,
  maxInFlightRequests: 1,
  createPartitioner: Partitioners.DefaultPartitioner, // as in the other languages
});
await producer.connect();
try {
  for (const item of ['tea', 'milk']) {
    await producer.send({ topic: 'carts', messages: [{ key: 'ann', value: item }] });
    console.log(`stored ${item}`);
  }
} finally {
  await producer.disconnect();
}
