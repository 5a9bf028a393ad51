package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/segment"
)

func HealthCommand() *cli.Command {
	return &cli.Command{
		Name: "health", Usage: "ask a broker whether it is ready",
		Description: "Exits 0 when the broker answers that it is ready, 6 when it says no, 5 when nobody answers.\n\n" +
			"Examples:\n" +
			"  balsa health\n" +
			"  balsa health --wait 30s                    waits until it is ready\n" +
			"  balsa health --brokers broker-1:9092       without its HTTP port",
		Flags: base.WithConnectFlags([]cli.Flag{
			&cli.StringFlag{Name: "http", Value: "127.0.0.1:9644", Usage: "the broker's HTTP `ADDRESS`"},
			&cli.StringFlag{Name: "brokers", Aliases: []string{"b", "bootstrap-server"}, Usage: "its `HOST:PORT` for Kafka clients instead; it takes none before it is ready"},
			&cli.BoolFlag{Name: "live", Usage: "ask only whether the process is alive (/healthz)"},
			&cli.DurationFlag{Name: "wait", Usage: "ask again until it is ready or this long has passed"},
			base.OutputFlag(),
		}),
		Action: func(c *cli.Context) error {
			a, err := base.ConnectorOf(c)
			if err != nil {
				return err
			}
			overHTTP, err := a.HTTPClient(c.String("http"))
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

// askHealth asks the broker at --brokers, or over HTTP.
func askHealth(c *cli.Context, a *base.Connector, client api.Client, path string) (string, error) {
	if c.String("brokers") != "" && !c.IsSet("http") {
		cl, err := a.Dial(c.Context, api.Timeout)
		if err != nil {
			return "", err
		}
		defer cl.Close()
		client = base.Tunnel(cl)
	}
	return base.CheckHealth(c.Context, client, path)
}

func SegmentCommand() *cli.Command {
	return &cli.Command{
		Name: "segment", Usage: "look into segment files",
		Subcommands: []*cli.Command{{
			Name: "dump", Usage: "print what is in a segment file, and whether it is sound", ArgsUsage: "FILE...",
			Description: "Prints a line per entry: record batches, and the entries of Raft's own that no client sees. Exits 6 when a file\n" +
				"is damaged. The file of a running broker may end in a write that is under way.\n\n" +
				"Examples:\n" +
				"  balsa segment dump balsa-data/topics/orders-0-1/00000000000000000000.log\n" +
				"  balsa segment dump -o json balsa-data/topics/orders-0-*/*.log",
			Flags:  []cli.Flag{base.OutputFlag()},
			Action: segmentDump,
		}},
	}
}

func segmentDump(c *cli.Context) error {
	damaged := 0
	var failures []error
	for _, name := range c.Args().Slice() {
		sound, err := segment.Dump(c.App.Writer, vfs.OS(), name, base.JSONOutput(c))
		switch {
		case err != nil:
			failures = append(failures, err)
		case !sound:
			damaged++
		}
	}
	if len(failures) == 0 && damaged > 0 {
		return base.Errorf(base.ExitUnhealthy, "%s damaged", words.Plural(damaged, "file"))
	}
	return errors.Join(failures...)
}
