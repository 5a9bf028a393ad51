// Publishes three messages to an exchange, and consumes them from a bound queue.
//
//   npm install amqplib
//   node queues.js amqp://127.0.0.1:5672

const amqp = require('amqplib');

async function main() {
  const url = process.argv[2] ?? 'amqp://127.0.0.1:5672';
  const connection = await amqp.connect(`${url}?heartbeat=10`); // heartbeats detect a frozen broker
  const channel = await connection.createConfirmChannel();

  await channel.assertExchange('orders', 'topic', { durable: true });
  await channel.assertQueue('packing', { durable: true });
  await channel.bindQueue('packing', 'orders', 'order.*');

  for (const order of ['tea', 'milk', 'bread']) {
    channel.publish('orders', 'order.new', Buffer.from(order));
    console.log(`published ${order}`);
  }
  await channel.waitForConfirms(); // waits until a majority has the messages on disk

  await channel.prefetch(100); // at most 100 unacknowledged messages
  let taken = 0;
  await new Promise((resolve, reject) => {
    channel.consume('packing', (message) => {
      if (message === null) return reject(new Error('the queue was deleted'));
      console.log(`took ${message.content}`);
      channel.ack(message); // acknowledge only after the work is done
      if (++taken === 3) resolve();
    }).catch(reject);
  });
  await channel.close(); // after the acknowledgements
  await connection.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
