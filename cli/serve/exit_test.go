package serve

import (
	"context"
	"errors"
	"io"
	"strings"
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

func TestExitLimitIncludesTheWaitToStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signalled, cancel := context.WithCancel(t.Context())
		cancel()
		app := cli.App{Flags: orchestratorFlags(), Action: withExitLimit(func(*cli.Context) error {
			time.Sleep(time.Hour)
			return io.EOF
		})}
		if err := app.RunContext(signalled, []string{"serve", "--stop-wait=1h"}); !errors.Is(err, io.EOF) {
			t.Errorf("a broker that waits for an hour, as allowed, has ended with: %v", err)
		}
	})
}

func TestOrchestratorVariablesHaveLimits(t *testing.T) {
	for variable, value := range map[string]string{"POD_STOP_WAIT": "-1s", "POD_DNS_CACHE": "2h"} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)
			app := cli.App{
				Flags: orchestratorFlags(), Action: func(*cli.Context) error { return nil },
				ExitErrHandler: func(*cli.Context, error) {},
			}
			if err := app.Run([]string{"serve"}); err == nil || !strings.Contains(err.Error(), "is not between 0 and") {
				t.Errorf("the value %s gives %v, want a refusal that names the limits", value, err)
			}
		})
	}
}

// On a host, the command would signal every broker of the user.
func TestStopRefusesOutsideTheImage(t *testing.T) {
	t.Setenv("BALSA_CONTAINER_DEFAULTS", "")
	app := cli.App{Commands: []*cli.Command{StopCommand()}, ExitErrHandler: func(*cli.Context, error) {}}
	err := app.Run([]string{"balsa", "stop"})
	if err == nil || !strings.Contains(err.Error(), "only in the container") {
		t.Errorf("balsa stop on a host gives %v, want a refusal", err)
	}
}
