package amqp

// RabbitMQVersion is the version of RabbitMQ whose behaviour the broker has. Clients decide by it what they may ask for, so
// the AMQP handshake and the management API announce the same one.
const RabbitMQVersion = "4.3.0"
