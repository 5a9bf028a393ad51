// Package queues tests Balsa's queues with published clients for RabbitMQ. The tests assert only behaviour that
// RabbitMQ 4.3 and its clients rely on.
//
// With -amqp URL the same tests run against another server, which shows whether a test is correct. Tests of behaviour
// that differs in Debian's RabbitMQ 3.10 say so, and are skipped there.
package queues
