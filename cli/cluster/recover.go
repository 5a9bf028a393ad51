package cluster

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func clusterRecoverCommand() *cli.Command {
	return &cli.Command{
		Name: "recover", Usage: "recover a cluster that has permanently lost its controller majority",
		Description: `Works on the data directory of a stopped broker. It shows how far that broker's metadata log
extends, and what may be lost if the cluster continues from it. --accept-data-loss performs the recovery.

First run the command without that flag on every surviving broker. Choose the broker with the highest term, and among
equal terms the highest entry. The cluster gets a new ID, which keeps the lost brokers out if they return. Add the
other survivors with --join; they keep their replicas.

Afterwards, run balsa partition recover --all. The manual describes the whole procedure under "Disaster recovery".

Examples:
  balsa cluster recover --data-dir /var/lib/balsa
  balsa cluster recover --data-dir /var/lib/balsa --accept-data-loss
  balsa cluster recover --data-dir /var/lib/balsa --join CLUSTER-ID --accept-data-loss  # on the other survivors`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Usage: "data directory `DIR` of the stopped broker"},
			&cli.StringFlag{Name: "join", Usage: "add this broker to the recovered cluster with this new `CLUSTER-ID`"},
			&cli.BoolFlag{Name: "accept-data-loss", Usage: "perform the recovery"},
			base.PreviewFlag("accept-data-loss"),
			base.OutputFlag(),
		},
		Action: recoverCluster,
	}
}

func recoverCluster(c *cli.Context) error {
	dir := c.String("data-dir")
	if !c.IsSet("data-dir") && container.Inside() {
		image, err := container.Inspect()
		if err != nil {
			return base.Usagef("%v", err)
		}
		if dir, err = image.StoredDir(); err != nil {
			return base.Usagef("%v", err)
		}
	}
	if dir == "" {
		return base.Usagef("--data-dir DIR is missing; it selects the broker from which the cluster is recovered")
	}
	if c.IsSet("join") && c.String("join") == "" {
		return base.Usagef("--join is empty; balsa cluster status shows the ID of the recovered cluster")
	}
	p, err := datadir.Recover(datadir.RecoverOptions{
		DataDir: dir, Join: c.String("join"), Accept: c.Bool("accept-data-loss"),
		Logger: slog.New(slog.NewTextHandler(c.App.ErrWriter, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	switch {
	case errors.Is(err, datadir.ErrLocked):
		return base.Usagef("--data-dir %s: in use by a balsa process: stop the broker first", dir)
	case err != nil:
		return errors.New(strings.TrimPrefix(err.Error(), "cluster: "))
	case base.JSONOutput(c):
		return base.PrintJSON(c.App.Writer, p)
	}
	printClusterRecovery(c.App.Writer, p, c.String("join") != "", dir)
	return nil
}

func printClusterRecovery(w io.Writer, p *datadir.Recovery, join bool, dir string) {
	fmt.Fprintf(w, "broker %d of cluster %s\n", p.Node, p.ClusterID)
	if p.LastIndex > 0 {
		others := slices.DeleteFunc(slices.Clone(p.Voters), func(id int32) bool { return id == p.Node })
		fmt.Fprintf(w, "its metadata log ends in TERM %d at ENTRY %d: %s, %s, %s\n", p.LastTerm, p.LastIndex,
			humanize.Plural(p.Brokers, "broker"), humanize.Plural(p.Topics, "topic"), humanize.Plural(p.Partitions, "partition"))
		fmt.Fprintf(w, "other controller voters, according to this log: %s\n", humanize.Ints(others))
	}
	if p.Promised > 0 {
		fmt.Fprintf(w, "THIS LOG WAS BEING REBUILT, and may lack committed entries up to entry %d: prefer another "+
			"survivor\n", p.Promised)
	}
	if p.Resumed {
		fmt.Fprintln(w, "an earlier attempt was interrupted; --accept-data-loss completes it")
	}
	fmt.Fprintln(w)
	switch {
	case p.Done && join:
		fmt.Fprintf(w, "Done: this broker belongs to cluster %s. Start it with --join and the gossip address of a "+
			"member.\n", p.Next)
	case p.Done:
		fmt.Fprintf(w, "Done: this broker is the only controller voter of the cluster, whose ID is now\n\n    %s\n\n"+
			"1. Start only this broker.\n2. Stop every other surviving broker, and run there:\n"+
			"   balsa cluster recover --data-dir DIR --join %s --accept-data-loss\n"+
			"   Then start it with --join and this broker's gossip address.\n"+
			"3. Recover the partitions that lost their majority: balsa partition recover --all\n"+
			"4. Replace the lost brokers, using the same node IDs, empty data directories and --join.\n", p.Next,
			p.Next)
	case join:
		fmt.Fprintf(w, "This broker would join cluster %s and keep the replicas that the cluster assigns to it.\n"+
			"Replicas of topics that exist only in its own metadata log would be deleted. If its log extends\n"+
			"further than the one from which the cluster was recovered, you may have chosen the wrong broker.\n"+
			"Nothing was changed; use --accept-data-loss to join.\n", p.Next)
	default:
		fmt.Fprintf(w, "The cluster would continue from this log, with this broker as the only controller voter.\n"+
			"Acknowledged topics, partitions, moves and settings that only the lost voters had would be lost.\n\n"+
			"First run this on every surviving broker. Choose the highest TERM, and among equal terms the highest\n"+
			"ENTRY. If you can bring back the lost voters with their disks, do that instead: it loses nothing.\n"+
			"Nothing was changed in %s; use --accept-data-loss to recover.\n", dir)
	}
}
