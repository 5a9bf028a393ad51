package cli

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

func healthCommand() *cli.Command {
	return &cli.Command{
		Name: "health", Usage: "ask a broker whether it is ready",
		Description: "Exits 0 when the broker answers that it is ready, 6 when it says no, 5 when nobody answers.\n\n" +
			"Examples:\n" +
			"  balsa health\n" +
			"  balsa health --wait 30s                    waits until it is ready\n" +
			"  balsa health --brokers broker-1:9092       without its HTTP port",
		Flags: withConnectFlags([]cli.Flag{
			&cli.StringFlag{Name: "http", Value: "127.0.0.1:9644", Usage: "the broker's HTTP `ADDRESS`"},
			&cli.StringFlag{Name: "brokers", Aliases: []string{"b", "bootstrap-server"}, Usage: "its `HOST:PORT` for Kafka clients instead; it takes none before it is ready"},
			&cli.BoolFlag{Name: "live", Usage: "ask only whether the process is alive (/healthz)"},
			&cli.DurationFlag{Name: "wait", Usage: "ask again until it is ready or this long has passed"},
			outputFlag(),
		}),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			a, err := connectorOf(c)
			if err != nil {
				return err
			}
			overHTTP, err := a.httpOperator(c.String("http"))
			if err != nil {
				return err
			}
			path := "/readyz"
			if c.Bool("live") {
				path = "/healthz"
			}
			deadline := time.Now().Add(c.Duration("wait"))
			for {
				answer, err := askHealth(c, a, overHTTP, path)
				if err != nil && time.Now().Before(deadline) {
					select {
					case <-c.Context.Done():
						return context.Cause(c.Context)
					case <-time.After(200 * time.Millisecond):
						continue
					}
				}
				if jsonOutput(c) {
					_ = printJSON(c.App.Writer, map[string]any{"healthy": err == nil, "answer": answer})
				} else if err == nil {
					fmt.Fprintln(c.App.Writer, answer)
				}
				return err
			}
		},
	}
}

// askHealth asks the broker at --brokers, or over HTTP.
func askHealth(c *cli.Context, a *connector, o operator, path string) (string, error) {
	if c.String("brokers") != "" && !c.IsSet("http") {
		cl, err := a.dial(c.Context, operatorTimeout)
		if err != nil {
			return "", err
		}
		defer cl.Close()
		o = kafkaOperator(cl)
	}
	return o.health(c.Context, path)
}

// healthTimeout bounds one look at a broker's health.
const healthTimeout = 3 * time.Second

// health returns the answer of /readyz or /healthz. An answer that says no is an error, too.
func (o operator) health(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	body, status, err := o.do(ctx, http.MethodGet, path, "", 16<<10)
	answer := strings.TrimSpace(string(body))
	if err == nil && status != http.StatusOK {
		err = errorf(exitUnhealthy, "not ready: %s", strings.TrimPrefix(answer, "not ready: "))
	}
	return answer, err
}
