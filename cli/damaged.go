package cli

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/admin"
	"github.com/balsa-broker/balsa/operations"
)

func damagedFlag() cli.Flag {
	return &cli.StringFlag{Name: "http", Usage: "the broker with this HTTP `ADDRESS` tells of the damaged replicas"}
}

// readDamaged asks the broker at --http, or any, for the replicas that do not work.
func readDamaged(ctx context.Context, c *cli.Context, adm operations.Client) ([]operations.DamagedReplica, error) {
	o := kafkaOperator(adm.Kafka)
	if address := c.String("http"); address != "" {
		a, err := connectorOf(c)
		if err != nil {
			return nil, err
		}
		if o, err = a.httpOperator(address); err != nil {
			return nil, err
		}
	}
	s := &admin.ClusterStatus{}
	if err := o.call(ctx, http.MethodGet, "/v1/cluster?local=false", "", s); err != nil {
		return nil, err
	}
	return operations.DamagedReplicas(s), nil
}

func printDamaged(c *cli.Context, list []operations.DamagedReplica) error {
	w := c.App.Writer
	fmt.Fprintf(w, "\ndamaged replicas %d\n", len(list))
	if len(list) == 0 {
		return nil
	}
	var rows [][]string
	for _, d := range list[:min(len(list), maxListed)] {
		state := "is opened again"
		if d.NeedsRecovery {
			state = "needs recovery: " + d.Waits
		} else if d.Damaged {
			state = "is rebuilt"
			if d.Waits != "" {
				state = "waits: " + d.Waits
			}
		}
		rows = append(rows, []string{strconv.Itoa(int(d.Broker)), d.Topic, strconv.Itoa(int(d.Partition)), state, d.Reason})
	}
	fmt.Fprintln(w)
	if err := printTable(w, []string{"BROKER", "TOPIC", "PARTITION", "STATE", "REASON"}, rows); err != nil {
		return err
	}
	if rest := len(list) - len(rows); rest > 0 {
		fmt.Fprintf(w, "... and %d more; -o json lists all\n", rest)
	}
	return nil
}
