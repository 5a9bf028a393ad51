const { once } = require('node:events');
const rhea = require('rhea');
const { PREFETCH } = require('./workload');

/**
 * Runs an AMQP 1.0 sender and receiver. When the connection is lost, rhea attaches both to the next broker.
 * @param {import('./workload').Workload} workload
 */
async function run(workload) {
  const { secure, addresses } = workload;
  const connection = rhea.create_container().connect({
    username: secure ? workload.username : 'guest',
    password: secure ? workload.password : 'guest',
    reconnect: 200,
    connection_details: nextBroker(addresses, secure),
  });
  const address = `/queues/${workload.name}`;

  let losses = 0;
  const receiver = connection.open_receiver({ source: address, autoaccept: false, credit_window: 0 });
  receiver.on('receiver_open', () => receiver.add_credit(PREFETCH));
  receiver.on('message', async ({ message, delivery }) => {
    const before = losses;
    await workload.process(message.body);
    if (losses > before) return; // the delivery belongs to a lost connection
    delivery.accept();
    receiver.add_credit(1);
  });

  /** @type {(accepted: boolean) => void} reports the outcome of the only message in flight */
  let report = () => {};
  const sender = connection.open_sender(address);
  sender.on('accepted', () => report(true));
  sender.on('rejected', () => report(false));
  sender.on('released', () => {
    throw new Error('the broker released a routable message');
  });
  connection.on('disconnected', ({ error }) => {
    workload.tolerate(error);
    losses++;
    report(false);
  });
  await workload.produce(async (number) => {
    while (!sender.is_open() || !sender.sendable()) await once(sender, 'sendable');
    sender.send({ body: Buffer.from(String(number)), durable: true });
    return new Promise((resolve) => (report = resolve));
  });
  await workload.awaitClose();
  connection.close();
  await once(connection, 'connection_close');
}

/**
 * Returns a function that selects the brokers in turn, starting with the broker that is killed first.
 * @param {string[]} addresses
 * @param {boolean} secure
 */
function nextBroker(addresses, secure) {
  let attempts = 0;
  return () => {
    const [host, port] = addresses[attempts++ % addresses.length].split(':');
    return { host, port: Number(port), transport: secure ? 'tls' : 'tcp', options: {} };
  };
}

module.exports = { run };
