// The four patterns with npm's zeromq. The protocol is documented in ../doc.go.

const assert = require('node:assert/strict');
const zmq = require('zeromq');

const [pattern, front, back] = process.argv.slice(2);
const { TEST_USER, TEST_PASSWORD, CURVE_SERVERKEY, CURVE_PUBLICKEY, CURVE_SECRETKEY } = process.env;
const login = TEST_USER ? { plainUsername: TEST_USER, plainPassword: TEST_PASSWORD } : {};
const keys = { curveServerKey: CURVE_SERVERKEY, curvePublicKey: CURVE_PUBLICKEY, curveSecretKey: CURVE_SECRETKEY };

const messages = [['news'], ['news.empty', ''], ['news.parts', '', 'one', 'two'], ['news.large', 'x'.repeat(100_000)]];

/** Keeps the sockets referenced, because the garbage collector would close them. */
const sockets = [];

function connect(Socket, address) {
  const socket = new Socket(CURVE_SERVERKEY ? keys : login);
  socket.connect(address);
  sockets.push(socket);
  return socket;
}

const receive = async (socket) => (await socket.receive()).map(String);
const answer = async (worker) => worker.send(['re', ...(await receive(worker))]);

const patterns = {
  async request_reply() {
    const client = connect(zmq.Request, front);
    const worker = connect(zmq.Reply, back);
    for (const message of messages) {
      await client.send(message);
      await answer(worker);
      assert.deepEqual(await receive(client), ['re', ...message]);
    }
  },

  async publish_subscribe() {
    const publisher = connect(zmq.Publisher, front);
    const subscriber = connect(zmq.Subscriber, back);
    subscriber.subscribe('news');
    // The subscription is in effect once a message has arrived.
    const probe = 'news.probe';
    const probing = setInterval(() => publisher.send(probe), 50);
    await receive(subscriber);
    clearInterval(probing);
    for (const message of messages) {
      await publisher.send(['sports', 'news']);
      await publisher.send(message);
      let received;
      do {
        received = await receive(subscriber);
      } while (received[0] === probe);
      assert.deepEqual(received, message);
    }
  },

  async push_pull() {
    const sender = connect(zmq.Push, front);
    for (const message of messages) await sender.send(message);
    const worker = connect(zmq.Pull, back);
    for (const message of messages) assert.deepEqual(await receive(worker), message);
  },

  async router_dealer() {
    const client = connect(zmq.Dealer, front);
    for (const [id, message] of messages.entries()) await client.send([`${id}`, '', ...message]);
    const worker = connect(zmq.Reply, back);
    for (const [id, message] of messages.entries()) {
      await answer(worker);
      assert.deepEqual(await receive(client), [`${id}`, '', 're', ...message]);
    }
  },
};

patterns[pattern]().then(() => {
  for (const socket of sockets) socket.close();
  console.log('ok');
});
