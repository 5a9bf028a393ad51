package serve

import (
	"context"
	"log/slog"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/server"
)

const (
	stopWaitFlag = "stop-wait"
	dnsCacheFlag = "dns-cache"
)

// orchestratorFlags are for brokers that an orchestrator restarts. Their variables do not begin with BALSA_, because
// older brokers reject unknown variables with that prefix, and a pod's manifest must also work with an older image.
func orchestratorFlags() []cli.Flag {
	return []cli.Flag{
		&cli.DurationFlag{
			Name: stopWaitFlag, EnvVars: []string{"POD_STOP_WAIT"},
			Usage:  "after a signal, keep running for up to this `DURATION` while the cluster needs the broker",
			Action: atMost(stopWaitFlag, 365*24*time.Hour),
		},
		&cli.DurationFlag{
			Name: dnsCacheFlag, EnvVars: []string{"POD_DNS_CACHE"},
			Usage:  "the `DURATION` for which DNS may give the old IP address of a restarted broker",
			Action: atMost(dnsCacheFlag, time.Hour),
		},
	}
}

func atMost(flag string, limit time.Duration) func(*cli.Context, time.Duration) error {
	return func(_ *cli.Context, d time.Duration) error {
		if d < 0 || d > limit {
			return base.Usagef("--%s: %v is not between 0 and %v", flag, d, limit)
		}
		return nil
	}
}

// stopInTurn stops a broker after a signal. It first waits up to limit while the cluster needs the broker.
func stopInTurn(s *server.Server, limit time.Duration, logger *slog.Logger) error {
	if limit == 0 {
		return s.Stop()
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		s.AwaitStop(ctx)
	}()

	// A broker that has failed is of no use to the cluster.
	select {
	case <-waited:
		logger.Info("the wait has ended, and the broker stops now")
		return awaitExit(s.Done(), server.ExitLimit, s.Stop)
	case err := <-s.Failed():
		cancel()
		_ = awaitExit(s.Done(), server.ExitLimit, s.Stop)
		return err
	}
}
