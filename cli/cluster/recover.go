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
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/words"
)

func clusterRecoverCommand() *cli.Command {
	return &cli.Command{
		Name: "recover", Usage: "let a cluster that lost the majority of its controller's voters for good go on from one broker",
		Description: "Works on the data folder of a broker that is stopped. Says how far its log of the metadata reaches, and what going on from it\n" +
			"may lose; with --accept-data-loss it is done. Run it without that on every surviving broker first, and choose the one with the\n" +
			"highest term, of equal ones that with the highest entry. The cluster gets another ID, so that brokers which are still thought\n" +
			"lost are kept out when they come back. The other survivors are taken in with --join, and keep their replicas.\n\n" +
			"Then: balsa partition recover --all. The runbook is in docs/operations.md, \"Disaster recovery\".\n\n" +
			"Examples:\n" +
			"  balsa cluster recover --data-dir /var/lib/balsa\n" +
			"  balsa cluster recover --data-dir /var/lib/balsa --accept-data-loss\n" +
			"  balsa cluster recover --data-dir /var/lib/balsa --join CLUSTER-ID --accept-data-loss     on the other survivors",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Usage: "the stopped broker's `FOLDER`"},
			&cli.StringFlag{Name: "join", Usage: "take this broker into the cluster that went on from another one; `CLUSTER-ID` is what it has now"},
			&cli.BoolFlag{Name: "accept-data-loss", Usage: "do it"},
			base.PreviewFlag("accept-data-loss"),
			base.OutputFlag(),
		},
		Action: recoverCluster,
	}
}

func recoverCluster(c *cli.Context) error {
	dir := c.String("data-dir")
	if dir == "" {
		return base.Usagef("--data-dir FOLDER is missing: from which broker's data is the cluster to go on?")
	}
	if c.IsSet("join") && c.String("join") == "" {
		return base.Usagef("--join is empty: `balsa cluster status` says the ID of the cluster that went on")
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
		fmt.Fprintf(w, "its log of the metadata ends in TERM %d at ENTRY %d: %s, %s, %s\n", p.LastTerm, p.LastIndex,
			words.Plural(p.Brokers, "broker"), words.Plural(p.Topics, "topic"), words.Plural(p.Partitions, "partition"))
		fmt.Fprintf(w, "the controller's other voters, as it knows them: %s\n", words.Ints(others))
	}
	if p.Promised > 0 {
		fmt.Fprintf(w, "IT WAS BEING FILLED ANEW, and may lack what was decided up to entry %d: prefer another survivor\n", p.Promised)
	}
	if p.Resumed {
		fmt.Fprintln(w, "an earlier attempt was interrupted and is finished now, with --accept-data-loss")
	}
	fmt.Fprintln(w)
	switch {
	case p.Done && join:
		fmt.Fprintf(w, "Done: this broker belongs to cluster %s. Start it with --join and the address of one that is in it.\n", p.Next)
	case p.Done:
		fmt.Fprintf(w, "Done: this broker alone is the controller of the cluster, whose ID is now\n\n    %s\n\n"+
			"1. Start it, and it alone.\n"+
			"2. On every other surviving broker, stopped: balsa cluster recover --data-dir FOLDER --join %s --accept-data-loss\n"+
			"   Then start it with --join and this broker's gossip address.\n"+
			"3. Partitions that lost their majority: balsa partition recover --all\n"+
			"4. New brokers in the place of the lost: the same node ids, empty data folders, --join.\n", p.Next, p.Next)
	case join:
		fmt.Fprintf(w, "It would join cluster %s with all replicas that the metadata there places on it. Those of topics that only its own log of\n"+
			"the metadata knows are deleted: if that reaches further than the one from which the cluster went on, you may have chosen the\n"+
			"wrong broker. Nothing was changed; --accept-data-loss does it.\n", p.Next)
	default:
		fmt.Fprintf(w, "The cluster would go on from this log, with this broker as the controller's only voter. May be lost: topics, partitions, moves\n"+
			"and settings that were acknowledged, and that only the lost voters had.\n\n"+
			"First run this on every surviving broker. The right one has the highest TERM, and of equal ones the highest ENTRY. If the lost\n"+
			"voters can be brought back with their disks, do that instead: nothing is lost then.\n"+
			"Nothing was changed in %s; --accept-data-loss does it.\n", dir)
	}
}
