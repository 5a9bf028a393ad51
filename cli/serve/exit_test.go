package serve

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/server"
)

func TestHungBrokerExitsAfterASignal(t *testing.T) {
	const signalAt = time.Hour
	results := map[time.Duration]error{server.ExitLimit - time.Second: io.EOF, time.Hour: errStopHangs}
	for stopTime, want := range results {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), signalAt)
			defer cancel()
			began := time.Now()
			err := withExitLimit(func(*cli.Context) error {
				time.Sleep(signalAt + stopTime)
				return io.EOF
			})(&cli.Context{Context: ctx})
			if took := time.Since(began) - signalAt; !errors.Is(err, want) || took != min(stopTime, server.ExitLimit) {
				t.Errorf("a stop that takes %v ended after %v: %v", stopTime, took, err)
			}
			time.Sleep(stopTime) // The abandoned action ends.
		})
	}
}
