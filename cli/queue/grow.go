package queue

import (
	"math"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func queueGrowCommand() *cli.Command {
	return &cli.Command{
		Name: "grow", Usage: "add partitions to a queue, to spread it over more brokers", ArgsUsage: "QUEUE",
		Description: `Clients stay connected. Partitions cannot be removed. Messages are ordered only within a
partition, or by their keys with x-order-by-key. A queue that orders by key or drops duplicates grows only to a multiple
of its partitions.

Examples:
  balsa queue grow orders --partitions 8
  balsa queue grow orders --partitions 8 --dry-run`,
		Flags: managementFlags(
			&cli.IntFlag{Name: "partitions", Usage: "`N` partitions in total", DefaultText: "none"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only check that the queue can grow"},
			base.OutputFlag(),
		),
		Action: growQueue,
	}
}

func growQueue(c *cli.Context) error {
	name, total := c.Args().First(), c.Int("partitions")
	if total < 1 || total > math.MaxInt32 {
		return base.Usagef("--partitions must be the new total, which is at least 1")
	}
	request := api.GrowRequest{Partitions: int32(total), DryRun: c.Bool("dry-run")}
	err := base.WithAPI(c, func(client api.Client) error {
		return client.GrowQueue(c.Context, c.String("vhost"), name, request)
	})
	if err != nil {
		return missingQueue(c, name, err)
	}

	type result struct {
		Name string `json:"name"`
		api.GrowRequest
	}
	verb := " has "
	if request.DryRun {
		verb = " would have "
	}
	return base.ShowLines(c, []result{{name, request}}, func(result) string {
		return name + verb + humanize.Plural(total, "partition")
	})
}
