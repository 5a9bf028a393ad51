package amqp

// RabbitMQVersion is the version of RabbitMQ that the broker behaves like. Clients choose features by it, so the AMQP
// handshake and the management API announce the same value.
const RabbitMQVersion = "4.3.0"
