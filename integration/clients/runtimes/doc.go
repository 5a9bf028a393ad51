// Package runtimes tests the client libraries for Java and Node.js, and the programs of examples/ in those languages, against
// clusters whose brokers are killed. The libraries come from Maven Central and npm, in the versions that java/pom.xml and
// node/package.json pin. A test skips if its tools are missing or its registry is unreachable.
//
// One process per language runs all of its clients (java/Clients.java, node/clients.js). Each argument describes a client:
//
//	LIBRARY;NAME;plain|secure;HOST:PORT,HOST:PORT,...
//
// A client publishes the numbers 0, 1, 2 and so on to the topic or queue NAME, and consumes them. The consumer stays some messages
// behind, so that a killed broker always has confirmed messages that were not consumed yet. The process prints one line per event:
//
//	NAME confirmed NUMBER    the broker has acknowledged the message
//	NAME processed NUMBER    the consumer has processed the message and acknowledges it next
//	NAME stopped             the producer has ended, after a line on standard input; the consumer now catches up
//
// At the end of its standard input the process closes its clients. It exits with status 0 if all of them closed cleanly.
//
// TestClientGenerations runs several releases of the Kafka clients, including librdkafka from PyPI and the Go clients. Its
// echo programs get the brokers and a topic as arguments, and read all partitions. Each line of input is a command:
//
//	PARTITION VALUE          write a record, and wait for its acknowledgement
//	stop                     close the consumer
//
// A program prints "ok" when it is ready and after each command, and "got VALUE" for each record. Any error ends it.
//
// TestSerializers runs the serializers of Python, JavaScript and Go against the schema registry. The programs in
// serializers/ read a job from standard input. They write one record to each of its topics, or read one from each and
// print a JSON object with the value or the error by topic.
//
// TestAMQP10 runs the programs in amqp10/, and RabbitMQ's Go client, against one cluster. A program has the arguments
//
//	PUBLISH_URL CONSUME_URL PREFIX SCENARIO...
//
// It prints "ok SCENARIO" for each scenario that passes. The name of a scenario's queue is PREFIX followed by SCENARIO,
// and prepareScenario declares the queue. The URLs name different brokers; the Spring applications use only the first.
// The same programs pass against RabbitMQ 4.2, which shows whether a scenario is correct:
//
//	go test ./runtimes -run AMQP10 -amqp amqp://guest:guest@127.0.0.1:5672
//
// TestZeroMQ runs the programs of examples/zeromq, and their equivalents in zeromq/, against a cluster and against
// zmq.proxy. A program logs in if TEST_USER and TEST_PASSWORD are set, or with the three variables that
// `balsa zeromq key generate` prints. It prints "ok" if it passes, and has the arguments
//
//	PATTERN SENDER_ADDRESS RECEIVER_ADDRESS
package runtimes
