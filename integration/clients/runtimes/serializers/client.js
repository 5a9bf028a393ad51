// Runs a job of TestSerializers. The arguments are confluent or kafkajs, and write or read.
const fs = require('node:fs');
const https = require('node:https');
const { Kafka, Partitioners, logLevel } = require('kafkajs');

/**
 * @typedef {import('kafkajs').Message} Message
 * @typedef {{
 *   serialize(topic: string, variant: object): Promise<Message>,
 *   deserialize(topic: string, variant: object, message: Message): Promise<object>,
 * }} Library
 */

const [libraryName, action] = process.argv.slice(2);
const job = JSON.parse(fs.readFileSync(0, 'utf8'));
const ssl = job.CAFile ? { ca: fs.readFileSync(job.CAFile) } : undefined;
const agent = ssl && new https.Agent({ ...ssl, keepAlive: true });
const auth = ssl && { username: job.User, password: job.Password };
const kafka = new Kafka({
  brokers: job.Brokers,
  ssl,
  sasl: auth && { mechanism: 'scram-sha-512', ...auth },
  connectionTimeout: 30000,
  retry: { maxRetryTime: 1000, retries: 100 },
  logLevel: logLevel.WARN,
  logCreator: () => ({ log }) => console.error(log.message, log.error ?? ''),
});

/** @returns {Library} */
function confluent() {
  const sr = require('@confluentinc/schemaregistry');
  const pb = require('@bufbuild/protobuf');
  const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');
  const types = pb.createFileRegistry(pb.fromBinary(FileDescriptorSetSchema, Buffer.from(job.Descriptors, 'base64')));
  const client = new sr.SchemaRegistryClient({
    baseURLs: [job.Registry],
    createAxiosDefaults: { httpsAgent: agent, proxy: false },
    basicAuthCredentials: auth && { credentialsSource: 'USER_INFO', userInfo: `${job.User}:${job.Password}` },
  });
  const serializers = { AVRO: sr.AvroSerializer, JSON: sr.JsonSerializer, PROTOBUF: sr.ProtobufSerializer };
  const deserializers = { AVRO: sr.AvroDeserializer, JSON: sr.JsonDeserializer, PROTOBUF: sr.ProtobufDeserializer };
  return {
    async serialize(topic, v) {
      const conf = { normalizeSchemas: v.Normalize, validate: true };
      if (v.Header) conf.schemaIdSerializer = sr.HeaderSchemaIdSerializer;
      let value = v.Value;
      if (v.Type === 'PROTOBUF') {
        Object.assign(conf, { autoRegisterSchemas: true, registry: pb.createMutableRegistry(types) });
        value = pb.fromJson(types.getMessage(v.Message), value);
      } else {
        await client.register(v.Import, { schemaType: v.Type, schema: v.ImportText });
        const references = [{ name: v.Import, subject: v.Import, version: 1 }];
        await client.register(`${topic}-value`, { schemaType: v.Type, schema: v.Text, references });
        conf.useLatestVersion = true;
      }
      const serializer = new serializers[v.Type](client, sr.SerdeType.VALUE, conf);
      const headers = {};
      return { value: await serializer.serialize(topic, value, headers), headers };
    },
    async deserialize(topic, v, message) {
      const deserializer = new deserializers[v.Type](client, sr.SerdeType.VALUE, { validate: true });
      const value = await deserializer.deserialize(topic, message.value, message.headers);
      return v.Type === 'PROTOBUF' ? pb.toJson(types.getMessage(v.Message), value) : value;
    },
  };
}

/** @returns {Library} */
function kafkajs() {
  const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry');
  const registry = new SchemaRegistry({ host: job.Registry, auth, agent });
  return {
    async serialize(topic, v) {
      await registry.register({ type: v.Type, schema: v.ImportText }, { subject: v.Import });
      const references = [{ name: v.Import, subject: v.Import, version: 1 }];
      const subject = `${topic}-value`;
      const { id } = await registry.register({ type: v.Type, schema: v.Text, references }, { subject });
      return { value: await registry.encode(id, v.Value) };
    },
    deserialize: (topic, v, message) => registry.decode(message.value),
  };
}

/** @param {Library} library */
async function write(library) {
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  for (const [topic, variant] of Object.entries(job.Topics)) {
    await producer.send({ topic, messages: [await library.serialize(topic, variant)] });
  }
  await producer.disconnect();
}

/** @param {Library} library */
async function read(library) {
  const topics = Object.keys(job.Topics);
  const values = {};
  const consumer = kafka.consumer({ groupId: libraryName, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topics, fromBeginning: true });
  await new Promise((resolve) => consumer.run({
    autoCommit: false,
    async eachMessage({ topic, message }) {
      values[topic] = await library.deserialize(topic, job.Topics[topic], message).catch(String);
      if (Object.keys(values).length === topics.length) resolve();
    },
  }));
  await consumer.disconnect();
  console.log(JSON.stringify(values));
}

({ write, read })[action]({ confluent, kafkajs }[libraryName]());
