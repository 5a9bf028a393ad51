// Runs the scenarios of grpc_test.go at once, and prints the result of each. The argument is a prefix for names.
const { ConsumeResult, FilterExpression, Producer, PushConsumer, SimpleConsumer } = require('rocketmq-client-nodejs');

const prefix = process.argv[2];
const { ROCKETMQ_ENDPOINTS: endpoints, ROCKETMQ_ACCESS_KEY: accessKey, ROCKETMQ_SECRET_KEY: accessSecret } = process.env;
const options = { endpoints, namespace: '', requestTimeout: 20_000 }; // The machine may be busy.
if (accessKey) {
  Object.assign(options, { sslEnabled: true, sessionCredentials: { accessKey, accessSecret } });
}
const INVISIBLE = 300_000;
const COMMIT = 1;
const SQL = 2;

async function started(Kind, more) {
  const client = new Kind({ ...options, ...more });
  await client.startup();
  return client;
}

const producer = topic => started(Producer, { topic, checker: { check: async () => COMMIT } });

const simple = (consumerGroup, topic, filter = FilterExpression.SUB_ALL) =>
  started(SimpleConsumer, { consumerGroup, awaitDuration: 5000, subscriptions: new Map([[topic, filter]]) });

const push = (name, handle) => started(PushConsumer, {
  consumerGroup: name,
  subscriptions: new Map([[name, '*']]),
  messageListener: { consume: async m => handle(m) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE },
});

const message = (topic, body, more) => ({ topic, body: Buffer.from(body), ...more });

async function receive(consumer, count) {
  const messages = [];
  while (messages.length < count) {
    messages.push(...await consumer.receive(16, INVISIBLE));
  }
  return messages;
}

async function consume(consumer, count) {
  const messages = await receive(consumer, count);
  for (const m of messages) {
    await consumer.ack(m);
  }
  return messages.map(m => m.body.toString()).sort();
}

const scenarios = {
  async normal(name) {
    const more = { tag: 'red', keys: ['k1'], properties: new Map([['price', '5']]) };
    const sent = await (await producer(name)).send(message(name, 'größe', more));
    const consumer = await simple(name, name);
    const [m] = await receive(consumer, 1);
    await consumer.ack(m);
    return [`${m.body}`, m.tag, ...m.keys, m.properties.get('price'), m.deliveryAttempt, m.messageId === sent.messageId];
  },

  async filter(name) {
    const p = await producer(name);
    for (const tag of ['red', 'green', 'blue']) {
      await p.send(message(name, tag, { tag, properties: new Map([['size', `${tag.length}`]]) }));
    }
    return [
      await consume(await simple(name, name, new FilterExpression('red||blue')), 2),
      await consume(await simple(`${name}-sql`, name, new FilterExpression('size > 3', SQL)), 2),
    ];
  },

  async invisible(name) {
    await (await producer(name)).send(message(name, 'body'));
    const consumer = await simple(name, name);
    const [first] = await receive(consumer, 1);
    await consumer.changeInvisibleDuration(first, 1000);
    const [second] = await receive(consumer, 1);
    await consumer.changeInvisibleDuration(second, INVISIBLE);
    await consumer.ack(second);
    return [first.deliveryAttempt, second.deliveryAttempt];
  },

  // With RocketMQ's settings, this client gives up on an ordered message at its first failure. So none fails here.
  async fifo(name) {
    const order = { a: '', b: '', c: '' };
    const { promise, resolve } = Promise.withResolvers();
    await push(name, m => {
      order[m.messageGroup] += `${m.body}`.slice(1);
      if (Object.values(order).join('').length === 15) {
        resolve(Object.values(order));
      }
      return true;
    });
    const p = await producer(name);
    for (let i = 0; i < 5; i++) {
      for (const messageGroup of 'abc') {
        await p.send(message(name, messageGroup + i, { messageGroup }));
      }
    }
    return promise;
  },

  async delay(name) {
    const p = await producer(name);
    const due = Date.now() + 8000;
    const recalled = await p.send(message(name, 'recalled', { deliveryTimestamp: new Date(due) }));
    await p.recallMessage(name, recalled.recallHandle);
    await p.send(message(name, 'delayed', { deliveryTimestamp: new Date(due + 2000) }));
    return [await consume(await simple(name, name), 1), Date.now() >= due];
  },

  async transaction(name) {
    const p = await producer(name);
    for (const outcome of ['rollback', 'commit', 'checked']) {
      const transaction = p.beginTransaction();
      await p.send(message(name, outcome), transaction);
      await transaction[outcome]?.();
    }
    return consume(await simple(name, name), 2);
  },

  async retry(name) {
    const attempts = [];
    await push(name, m => void attempts.push(m.deliveryAttempt));
    await (await producer(name)).send(message(name, 'poison'));
    return [attempts, await consume(await simple(`${name}-audit`, `%DLQ%${name}`), 1)];
  },
};

const text = value => Array.isArray(value) ? `[${value.map(text).join(' ')}]` : `${value}`;

Promise.all(Object.entries(scenarios).map(async ([name, run]) => console.log(`${name}: ${text(await run(prefix + name))}`)))
  .then(() => process.exit(0));
