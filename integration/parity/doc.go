// Package parity sends the same group requests to Balsa and to Apache Kafka, and compares the answers. The tests have
// the build tag integration. `make integration` runs them, and `make parity` runs many more seeds.
//
// The only differences that may occur are listed in differences_test.go.
//
// `make policy-parity` compares policies and their effects on queues with RabbitMQ in the same way.
package parity
