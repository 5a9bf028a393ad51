// Runs the clients that its arguments describe. The protocol is documented in ../doc.go.

const readline = require('node:readline');
const { Workload } = require('./workload');

const libraries = {
  amqplib: require('./amqplib_client'),
  kafkajs: require('./kafkajs_client'),
  'amqp10-rhea': require('./rhea_client'),
};

const workloads = process.argv.slice(2).map((arg) => {
  const [library, name, security, addresses] = arg.split(';');
  const workload = new Workload(name, security === 'secure', addresses.split(','));
  libraries[library].run(workload).catch((error) => {
    console.error(`${name} failed:`, error);
    process.exit(1);
  });
  return workload;
});

// The process exits when the last client has closed its connections.
readline
  .createInterface({ input: process.stdin })
  .on('line', () => workloads.forEach((workload) => workload.stopProducer()))
  .on('close', () => workloads.forEach((workload) => workload.close()));
