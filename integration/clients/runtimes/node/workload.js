const { EventEmitter, once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');

// The consumer stays BACKLOG messages behind the producer, which is more than it prefetches.
const BACKLOG = 25;
const PREFETCH = 10;
const PAUSE_MILLIS = 40;

/** The part of a client that does not depend on its library: it paces the producer and the consumer, and reports events. */
class Workload {
  username = process.env.TEST_USER;
  password = process.env.TEST_PASSWORD;
  #published = 0;
  #stopped = false;
  #closed = false;
  #changes = new EventEmitter().setMaxListeners(0);

  /**
   * @param {string} name
   * @param {boolean} secure
   * @param {string[]} addresses
   */
  constructor(name, secure, addresses) {
    this.name = name;
    this.secure = secure;
    this.addresses = addresses;
  }

  /**
   * Publishes until stopProducer is called.
   * @param {(number: number) => Promise<boolean>} publish resolves to whether the broker has acknowledged the message
   */
  async produce(publish) {
    for (; !this.#stopped; this.#published++) {
      this.#changes.emit('change');
      if (await publish(this.#published)) console.log(`${this.name} confirmed ${this.#published}`);
      await sleep(PAUSE_MILLIS);
    }
    console.log(`${this.name} stopped`);
  }

  /**
   * Processes a message once the producer is far enough ahead of it.
   * @param {Buffer} message
   */
  async process(message) {
    const number = Number(message.toString());
    while (!this.#stopped && this.#published < number + BACKLOG) await once(this.#changes, 'change');
    console.log(`${this.name} processed ${number}`);
  }

  /**
   * Logs an error that an application has to expect when a broker is killed.
   * @param {Error} error
   */
  tolerate(error) {
    console.error(`${this.name} continues after ${error}`);
  }

  stopProducer() {
    this.#stopped = true;
    this.#changes.emit('change');
  }

  close() {
    this.#closed = true;
    this.stopProducer();
  }

  async awaitClose() {
    while (!this.#closed) await once(this.#changes, 'change');
  }
}

module.exports = { Workload, PREFETCH };
