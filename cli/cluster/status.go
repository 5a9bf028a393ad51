// Package cluster implements the commands that operate brokers: cluster, partition, connection, config, feature,
// log-level, top, health, debug and segment.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

func Command() *cli.Command {
	return &cli.Command{
		Name: "cluster", Usage: "show cluster status, balance the cluster, and maintain brokers",
		Subcommands: []*cli.Command{
			clusterStatusCommand(), clusterNodesCommand(), clusterPlanCommand(), clusterRebalanceCommand(),
			clusterDrainCommand(), clusterUndrainCommand(), clusterDecommissionCommand(), clusterRecoverCommand(),
			clusterTokenCommand(), clusterRotateSecretCommand(),
			clusterCloseCommand(), clusterOpenCommand(),
		},
	}
}

func clusterStatusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "show cluster health, with problems and suggested next steps",
		Description: `Any broker can answer, even if most others are down. --check is meant for rolling restarts: it
exits with 6 while it is not safe to stop another broker. That is the case while a partition has no leader, a replica
or a controller voter has not confirmed that it is in sync, or a disk is full. Topics that have too few replicas to
survive any stop are named, but do not fail the check.

--production tests the manual's production checklist instead, and exits with 6 if an item has failed or is unknown.
It needs Describe and DescribeConfigs on the cluster.

Examples:
  balsa cluster status
  balsa cluster status --watch
  balsa cluster status --check --wait  # until a restart is safe
  balsa cluster status --check --wait --timeout 10m
  balsa cluster status --production --skip racks
  balsa cluster status -o json | jq -r '.diagnosis[].says'`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "check", Usage: "exit with 6 while it is not safe to stop another broker"},
			&cli.BoolFlag{Name: "wait", Usage: "with --check: wait until it is safe, or until --timeout if given"},
			watchFlag(),
			base.ProductionFlag(), base.SkipFlag(),
			base.HTTPFlag(),
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			if err := base.CheckSkipped(c); err != nil {
				return err
			}
			switch {
			case c.Bool("production"):
				return showChecklist(c)
			case c.Bool("watch") && c.Bool("check"):
				return base.Usagef("--check and --watch cannot be combined")
			case c.Bool("wait") && !c.Bool("check"):
				return base.Usagef("--wait needs --check")
			case c.Bool("wait"):
				return awaitCluster(c)
			}
			return showOrWatch(c, func(ctx context.Context) error {
				r, err := readStatus(ctx, c)
				if err != nil {
					return err
				}
				return errors.Join(printStatus(c, r), checkError(c, r))
			})
		},
	}
}

// checkError returns the error that --check reports for an unhealthy cluster, or nil.
func checkError(c *cli.Context, r *operations.Status) error {
	if r.Healthy || !c.Bool("check") {
		return nil
	}
	return base.Errorf(base.ExitUnhealthy, "%s under-replicated, %d leaderless, %d damaged. %s",
		// Diagnose sorts problems first, so the first finding is a problem.
		humanize.Plural(len(r.UnderReplicated), "partition"), len(r.Leaderless), len(r.Damaged), r.Diagnosis[0].Says)
}

// awaitCluster waits until --check passes. It prints the reason for waiting whenever that changes, and the full status
// at the end.
func awaitCluster(c *cli.Context) error {
	ctx := c.Context
	if c.IsSet("timeout") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Duration("timeout"))
		defer cancel()
	}
	shown := ""
	var last *operations.Status
	for {
		r, err := readStatus(ctx, c)
		if _, wrong := errors.AsType[base.UsageError](err); wrong {
			return err
		}
		waits := ""
		switch {
		case err == nil && r.Healthy:
			return printStatus(c, r)
		case err == nil:
			last = r
			waits = r.Diagnosis[0].Says
		case ctx.Err() == nil:
			waits = err.Error()
		}
		if waits != "" && waits != shown && !base.JSONOutput(c) {
			fmt.Fprintf(c.App.Writer, "waiting: %s\n", waits)
			shown = waits
		}
		if retry.Sleep(ctx, watchInterval) != nil {
			if c.Context.Err() != nil {
				return context.Cause(c.Context)
			}
			if last == nil {
				return base.Errorf(base.ExitUnreachable, "no broker answered within %s", c.Duration("timeout"))
			}
			return errors.Join(printStatus(c, last), checkError(c, last))
		}
	}
}

// readStatus queries the brokers at --brokers. If none accepts Kafka clients, it falls back to a broker's HTTP port.
func readStatus(ctx context.Context, c *cli.Context) (*operations.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, operations.StatusTimeout)
	defer cancel()
	var r *operations.Status
	err := base.WithAdmin(c, func(_ context.Context, adm operations.Client) (err error) {
		r, err = operations.ReadStatus(ctx, adm)
		if err == nil && c.String("http") != "" {
			r.Damaged, err = readDamaged(ctx, c, adm)
		}
		return err
	})
	if base.ExitCode(err) == base.ExitUnreachable {
		if client, ok := base.FallbackAPI(ctx, c); ok {
			var s *api.ClusterStatus
			if s, err = client.Cluster(ctx); err == nil {
				r = operations.StatusOf(s)
				r.AskSafety(ctx, client)
			}
		}
	}
	if err != nil {
		return nil, err
	}
	r.Diagnose(time.Now(), base.ProgramName(), base.CommandFormatter(c))
	return r, nil
}

// maxListed bounds the partitions that the table lists; -o json lists all.
const maxListed = 20

func printStatus(c *cli.Context, r *operations.Status) error {
	if base.JSONOutput(c) {
		return base.PrintJSON(c.App.Writer, r)
	}
	w := c.App.Writer
	printFindings(w, r.Diagnosis)
	fmt.Fprintf(w, "\ncluster %s  controller %s  %s  %s\n\n", cmp.Or(r.Cluster, "-"), nodeText(r.Controller), humanize.Plural(r.Topics, "topic"), humanize.Plural(r.Partitions, "partition"))
	var rows [][]string
	for _, b := range r.Brokers {
		rows = append(rows, []string{
			strconv.Itoa(int(b.ID)), b.Address, b.State(), cmp.Or(b.Rack, "-"),
			strconv.Itoa(b.Leads), strconv.Itoa(b.Replicas), b.FreeText(), b.CanStopText(),
		})
	}
	columns := []string{"BROKER", "ADDRESS", "STATE", "RACK", "LEADS", "REPLICAS", "FREE", "CAN-STOP"}
	if err := base.PrintTable(w, columns, rows); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nunder-replicated %d  leaderless %d  reassigning %d%s\n", len(r.UnderReplicated), len(r.Leaderless), len(r.Reassigning),
		operations.RaisedText(r.Reassigning))
	if n := r.SleepingReplicas(); n > 0 {
		fmt.Fprintf(w, "sleeping replicas %d (idle)\n", n)
	}
	if q := r.Queues; q != nil {
		fmt.Fprintf(w, "queues %d  ready messages %d  delayed %d  unacknowledged %d  consumers %d\n",
			q.Queues, q.Ready, q.Delayed, q.Held, q.Consumers)
	}
	if r.Remote != nil {
		fmt.Fprintln(w, operations.BackupSummary(r.Remote, r.Backups, time.Now()))
	}
	for _, m := range r.Mirrors {
		fmt.Fprintf(w, "mirror %s  %s  %s  lag %s\n", m.Name, m.State, humanize.Plural(m.TopicCount, "topic"),
			operations.MirrorLag(&m))
	}
	if a := r.Access; a != nil && (a.Authorizer != api.AuthorizerOff || a.Users > 0 || a.ACLs > 0) {
		fmt.Fprintf(w, "users %d  ACLs %d  authorizer %s\n", a.Users, a.ACLs, a.Authorizer)
	}
	if err := printUnhealthy(c, r); err != nil {
		return err
	}
	if len(r.Damaged) > 0 || c.String("http") != "" {
		return printDamaged(c, r.Damaged)
	}
	return nil
}

func printFindings(w io.Writer, findings []operations.Finding) {
	for _, f := range findings {
		fmt.Fprintln(w, base.WrapText(f.Says, base.PageWidth, ""))
		label := "  next: "
		for _, step := range f.Next {
			fmt.Fprintln(w, label+step)
			label = "        "
		}
	}
}

func printUnhealthy(c *cli.Context, r *operations.Status) error {
	list := r.Troubled()
	if len(list) == 0 {
		return nil
	}
	var rows [][]string
	for _, p := range list[:min(maxListed, len(list))] {
		rows = append(rows, []string{p.Topic, strconv.Itoa(int(p.Partition)), nodeText(p.Leader), humanize.Ints(p.Replicas), humanize.Ints(p.InSync)})
	}
	fmt.Fprintln(c.App.Writer)
	if err := base.PrintTable(c.App.Writer, []string{"TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN-SYNC"}, rows); err != nil {
		return err
	}
	if rest := len(list) - len(rows); rest > 0 {
		fmt.Fprintf(c.App.Writer, "... and %d more; -o json lists all\n", rest)
	}
	return nil
}
