// Package rocketmq tests RocketMQ's own client libraries against clusters of three brokers: the Java client with the
// programs of examples/java/rocketmq, rocketmq-spring, the Go client and the Python package. It is a module of its own,
// so that the other tests do not depend on the Go client's old dependencies.
//
// With the flag -peer, the same programs run against Apache RocketMQ, and the tests that only make sense for Balsa are
// skipped. A test must pass there before its expectations count.
//
// The clients have built-in addresses for discovering name servers. The tests therefore always set the name servers, and
// run in a network namespace that has only loopback. They skip if they cannot create one, and the Java tests skip without
// a JDK, Maven and Maven Central. The Python tests skip without pip and PyPI.
package rocketmq
