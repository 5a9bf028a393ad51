const amqp = require('amqplib');
const { setTimeout: sleep } = require('node:timers/promises');
const { PREFETCH } = require('./workload');

/**
 * Connects to a broker and starts the consumer.
 * @param {import('./workload').Workload} workload
 * @param {string} address
 */
async function connect(workload, address) {
  const prefix = workload.secure ? `amqps://${workload.username}:${workload.password}@` : 'amqp://';
  const connection = await amqp.connect(prefix + address);
  const session = { connection, channel: undefined, lost: false };
  connection.on('error', (error) => workload.tolerate(error));
  connection.on('close', () => (session.lost = true));
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue(workload.name, { durable: true });
  await channel.prefetch(PREFETCH);
  await channel.consume(workload.name, async (message) => {
    await workload.process(message.content);
    try {
      channel.ack(message);
    } catch (error) {
      workload.tolerate(error); // the channel has closed meanwhile
    }
  });
  session.channel = channel;
  return session;
}

/**
 * Runs a publisher with confirms and a consumer. When the connection is lost, it connects to the next broker.
 * @param {import('./workload').Workload} workload
 */
async function run(workload) {
  let attempts = 0;
  let session = await connect(workload, workload.addresses[0]);
  await workload.produce(async (number) => {
    try {
      if (session.lost) session = await connect(workload, workload.addresses[++attempts % workload.addresses.length]);
      session.channel.sendToQueue(workload.name, Buffer.from(String(number)), { persistent: true });
      await session.channel.waitForConfirms();
      return true;
    } catch (error) {
      workload.tolerate(error);
      await sleep(200);
      return false;
    }
  });
  await workload.awaitClose();

  // An error from here on, such as a reset after close-ok, is a failure.
  session.connection.removeAllListeners('error');
  await session.channel.close();
  await session.connection.close();
}

module.exports = { run };
