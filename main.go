// Command balsa is a replicated message broker for Kafka, AMQP, RocketMQ and ZeroMQ clients, in one static binary.
package main

import (
	"crypto/x509"
	"os"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/cluster"
)

func main() {
	if cluster.QuickHealth(os.Args[1:], os.Stdout) {
		return
	}
	setFallbackRoots()
	os.Exit(cli.Main(os.Args))
}

// setFallbackRoots makes outgoing TLS connections trust Mozilla's root certificates if the system has none, as in the
// image. The certificates of clients and of other brokers are verified only against the configured truststore.
// Importing the package fallback would parse them for every health check too.
func setFallbackRoots() {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if certificate, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(certificate, root.Constraint)
		}
	}
	x509.SetFallbackRoots(pool)
}
