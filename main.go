// Command balsa is a replicated message broker for Kafka, AMQP 0-9-1 and RocketMQ clients, in one static binary.
package main

import (
	"os"

	// Outgoing TLS connections trust Mozilla's root certificates if the system has none, as in the image. The
	// certificates of clients and of other brokers are verified only against the configured truststore.
	_ "golang.org/x/crypto/x509roots/fallback"

	"github.com/balsa-broker/balsa/cli"
)

func main() { os.Exit(cli.Main(os.Args)) }
