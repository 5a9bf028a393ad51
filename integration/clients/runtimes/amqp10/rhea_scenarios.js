// The scenarios of rhea. The protocol is documented in ../doc.go.

const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const { on, once } = require('node:events');
const rhea = require('rhea');

const [publishTo, consumeFrom, prefix, ...names] = process.argv.slice(2);

/** @param {string} url */
function connect(url) {
  const { hostname, port, username, password } = new URL(url);
  return rhea.connect({ host: hostname, port: Number(port), username, password, reconnect: false });
}

const publishing = connect(publishTo);
const consuming = connect(consumeFrom);

/** Returns the options that limit the wait for an event that must happen. */
const patiently = () => ({ signal: AbortSignal.timeout(60_000) });

/**
 * Sends messages, and waits until each is accepted.
 * @param {string} address
 * @param {...import('rhea').Message} messages
 */
async function send(address, ...messages) {
  const sender = publishing.open_sender(address);
  await once(sender, 'sendable', patiently());
  for (const message of messages) {
    sender.send(message);
    await once(sender, 'accepted', patiently());
  }
  sender.close();
}

/** A receiver that collects its deliveries without settling them. */
class Inbox {
  /** @param {import('rhea').ReceiverOptions} options */
  constructor(options) {
    this.link = consuming.open_receiver({ autoaccept: false, ...options });
    this.events = on(this.link, 'message', patiently());
  }

  /**
   * @param {unknown} body
   * @returns {Promise<import('rhea').EventContext>}
   */
  async expect(body) {
    const [context] = (await this.events.next()).value;
    assert.deepEqual(context.message.body, body);
    return context;
  }
}

/** @type {Record<string, (address: string) => Promise<void>>} */
const scenarios = {
  async outcomes(address) {
    await send(address, { body: { item: 'tea' } });
    const inbox = new Inbox({ source: address });
    (await inbox.expect({ item: 'tea' })).delivery.accept();
    await send(address, { body: 'bad' });
    (await inbox.expect('bad')).delivery.release();
    (await inbox.expect('bad')).delivery.modified({ delivery_failed: true });
    const { message, delivery } = await inbox.expect('bad');
    assert.equal(message.delivery_count, 1);
    delivery.reject({ condition: 'shop:invalid' });
    await new Inbox({ source: `${address}-dead` }).expect('bad');
  },

  async annotations(address) {
    await send(address, { body: 'job' });
    const inbox = new Inbox({ source: address });
    (await inbox.expect('job')).delivery.modified({ message_annotations: { 'x-opt-reason': 'busy' } });
    assert.equal((await inbox.expect('job')).message.message_annotations['x-opt-reason'], 'busy');
  },

  async large(address) {
    const body = randomBytes(3 << 20);
    await send(address, { body });
    await new Inbox({ source: address }).expect(body);
  },

  async drain(address) {
    await send(address, { body: 'tea' }, { body: 'milk' });
    const { link } = new Inbox({ source: address, credit_window: 0 });
    const bodies = [];
    link.on('message', ({ message }) => bodies.push(message.body));
    await once(link, 'receiver_open', patiently());
    link.add_credit(10);
    link.drain_credit();
    await once(link, 'receiver_drained', patiently());
    assert.deepEqual(bodies, ['tea', 'milk']);
  },

  async request(address) {
    const replies = new Inbox({
      source: { dynamic: true, expiry_policy: 'link-detach', capabilities: ['temporary-queue'] },
    });
    await once(replies.link, 'receiver_open', patiently());
    await send(address, { body: 'tea', message_id: 'r1', reply_to: replies.link.source.address });
    const { message } = await new Inbox({ source: address }).expect('tea');
    await send(message.reply_to, { body: 're: tea', correlation_id: message.message_id });
    assert.equal((await replies.expect('re: tea')).message.correlation_id, 'r1');
  },

  async stream(address) {
    await send(address, ...[0, 1, 2, 3].map((n) => ({ body: n, application_properties: { n } })));
    const filter = {
      'rabbitmq:stream-offset-spec': rhea.types.wrap_described('first', 'rabbitmq:stream-offset-spec'),
      'sql-filter': rhea.types.wrap_described('n IN (1, 3)', 'amqp:sql-filter'),
    };
    const inbox = new Inbox({ source: { address, filter } });
    await inbox.expect(1);
    await inbox.expect(3);
  },

  async missing(address) {
    // RabbitMQ ends the session if a refused link grants credit.
    const { link } = new Inbox({ source: `${address}-none`, credit_window: 0 });
    await once(link, 'receiver_error', patiently());
    assert.equal(link.error.condition, 'amqp:not-found');
    await send(address, { body: 'the session is still usable' });
    await new Inbox({ source: address }).expect('the session is still usable');
  },
};

async function main() {
  for (const name of names) {
    try {
      await scenarios[name](`/queues/${prefix}${name}`);
      console.log(`ok ${name}`);
    } catch (error) {
      console.error(`${name} failed:`, error);
    }
  }
  publishing.close();
  consuming.close();
}

main();
