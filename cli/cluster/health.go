package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

const livePath = "/healthz"

func HealthCommand() *cli.Command {
	return &cli.Command{
		Name: "health", Usage: "check whether a broker is ready",
		Description: `Exits with 0 if the broker is ready, 6 if it is not, and 5 if it does not respond. Without
an address, it follows BALSA_HTTP_LISTEN and BALSA_CONFIG_FILE. In the container image, it finds the broker itself.

Examples:
  balsa health
  balsa health --wait 30s
  balsa health --brokers broker-1:9092  # through the Kafka port`,
		Flags: base.WithConnectFlags([]cli.Flag{
			&cli.StringFlag{Name: "http", DefaultText: localHTTP, Usage: "the broker's HTTP `ADDRESS`"},
			&cli.StringFlag{
				Name: "brokers", Aliases: []string{"b", "bootstrap-server"},
				Usage: "use this Kafka `HOST:PORT` instead; it accepts no clients until the broker is ready",
			},
			&cli.BoolFlag{Name: "live", Usage: "check only that the process is alive (/healthz)"},
			&cli.DurationFlag{Name: "wait", Usage: "retry for up to this long until the broker is ready"},
			base.OutputFlag(),
		}),
		Action: func(c *cli.Context) error {
			a, err := base.ConnectorOf(c)
			if err != nil {
				return err
			}
			address := c.String("http")
			if !c.IsSet("http") {
				address = configuredHTTP()
			}
			overHTTP, err := a.HTTPClient(address)
			if err != nil {
				return err
			}
			path := "/readyz"
			if c.Bool("live") {
				path = livePath
			}
			deadline := time.Now().Add(c.Duration("wait"))
			for {
				answer, err := askHealth(c, a, overHTTP, path)
				if err != nil && time.Now().Before(deadline) {
					if retry.Sleep(c.Context, 200*time.Millisecond) != nil {
						return context.Cause(c.Context)
					}
					continue
				}
				if base.JSONOutput(c) {
					_ = base.PrintJSON(c.App.Writer, map[string]any{"healthy": err == nil, "answer": answer})
				} else if err == nil {
					fmt.Fprintln(c.App.Writer, answer)
				}
				return err
			}
		},
	}
}

// askHealth asks the broker at --brokers, in this container, or over HTTP.
func askHealth(c *cli.Context, a *base.Connector, client api.Client, path string) (string, error) {
	if !base.NamesBrokers(c) && !c.IsSet("http") && container.Inside() {
		return askContainer(c.Context, client, path)
	}
	if base.NamesBrokers(c) && !c.IsSet("http") {
		cl, err := a.Dial(c.Context, api.Timeout)
		if err != nil {
			return "", err
		}
		defer cl.Close()
		client = base.Tunnel(cl)
	}
	return base.CheckHealth(c.Context, client, path)
}
