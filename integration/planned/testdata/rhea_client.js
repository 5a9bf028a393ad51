// An application of rhea, with all its links in one session. ../doc.go describes the arguments and the output.
// It connects again when its connection ends, and attaches a link again when the broker ends that link.
const rhea = require('rhea');

const [, name, address] = process.argv.slice(2);
const [host, port] = address.split(':');
const TARGETS = { 'to-jobs': '/queues/jobs', 'to-replies': '/queues/replies', 'to-news': '/exchanges/news' };
const SOURCES = { 'from-jobs': '/queues/jobs', 'from-replies': '/queues/replies' };
const SEND_MILLIS = 50;
const RETRY_MILLIS = 300;

/** @type {Record<string, number>} the number of messages by link, over all connections */
const sent = {};

function connect() {
  const connection = rhea.create_container().connect({ host, port: Number(port), reconnect: false });
  /** @type {Map<string, import('rhea').Sender>} */
  const senders = new Map();
  /** @type {Map<import('rhea').Delivery, string>} "LINK NUMBER" for each message without an outcome */
  const pending = new Map();
  let established = false;
  let ended = false;

  /** @param {string} link */
  function attach(link) {
    if (ended) return;
    const detached = ({ sender, receiver }) => {
      console.log('detached', link, JSON.stringify((sender ?? receiver).error?.description));
      senders.delete(link);
      setTimeout(attach, RETRY_MILLIS, link);
    };
    if (link in SOURCES) {
      const receiver = connection.open_receiver(SOURCES[link]);
      receiver.on('message', ({ message }) => console.log('got', link, message.body));
      receiver.on('receiver_close', detached);
      return;
    }
    const sender = connection.open_sender(TARGETS[link]);
    for (const outcome of ['accepted', 'released', 'rejected']) {
      sender.on(outcome, ({ delivery }) => {
        console.log('outcome', pending.get(delivery), outcome);
        pending.delete(delivery);
      });
    }
    sender.on('sender_close', detached);
    senders.set(link, sender);
  }

  function send() {
    for (const [link, sender] of senders) {
      if (!sender.is_open() || !sender.sendable()) continue;
      const number = sent[link] ?? 0;
      sent[link] = number + 1;
      console.log('sent', link, String(number + 1));
      pending.set(sender.send({ body: `${name}/${link}/${number}`, durable: true }), `${link} ${number}`);
    }
  }

  function reconnect() {
    if (ended) return;
    ended = true;
    clearInterval(sending);
    if (established) console.log('disconnected -', JSON.stringify(connection.error?.description));
    for (const key of pending.values()) console.log('outcome', key, 'abandoned');
    setTimeout(connect, RETRY_MILLIS);
  }

  Object.keys({ ...TARGETS, ...SOURCES }).forEach(attach);
  const sending = setInterval(send, SEND_MILLIS);
  connection.on('connection_open', () => (established = true));
  connection.on('session_close', ({ session }) => console.log('detached session', session.error?.description));
  connection.on('connection_close', reconnect);
  connection.on('disconnected', reconnect);
}

process.stdin.on('end', () => process.exit(0)).resume();
connect();
