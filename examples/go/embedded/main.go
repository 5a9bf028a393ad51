// Command embedded runs a broker inside its own process until it is interrupted.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// The settings are those of a configuration file.
	settings, err := config.NewBroker(map[string]string{"log.dirs": "./shop-data", "balsa.create.topics": "orders:3"})
	if err != nil {
		return err
	}
	logger, tail := server.NewLogger(settings, os.Stderr)

	// Start returns before the broker is ready. Only Stop ends the broker.
	broker, err := server.Start(ctx, server.Options{Config: settings, Logger: logger, Tail: tail})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, broker.Stop()) }()
	if err := broker.WaitReady(ctx); err != nil {
		return err
	}
	fmt.Println("Kafka clients can connect to", broker.KafkaAddress())

	// Serve until a signal arrives or the broker fails.
	select {
	case <-ctx.Done():
		return nil
	case err := <-broker.Failed():
		return err
	}
}
