package amqp

// StoreIn is a client property that only a broker's own links can use. It names the queue that stores all messages of
// the connection, whatever their exchange and routing key are.
const StoreIn = "balsa-store-in"
