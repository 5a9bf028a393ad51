package records

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func groupCopyCommand() *cli.Command {
	return &cli.Command{
		Name: "copy", Usage: "copy groups' offsets to another cluster", ArgsUsage: "[GROUP...]",
		Description: `Copies offsets unchanged from the cluster at --brokers to the cluster at --to. This is correct
only if one cluster mirrors the other, so that an offset names the same record in both. Use it to move a group back to
the source of a mirror.

The command shows the new offsets, and applies them only with --execute. A group must have no members in either
cluster. Offsets for topics that the other cluster lacks are skipped. A group with an offset beyond the end of a
partition in the other cluster is not copied.

Examples:
  balsa group copy billing --to old-1:9092
  balsa group copy --all --to old-1:9092 --to-config old.properties --execute`,
		Flags: base.ClientFlags(
			&cli.StringFlag{Name: "to", Usage: "brokers of the other cluster: `HOST:PORT,...`"},
			&cli.StringFlag{Name: "to-config", Usage: "client properties `FILE` for the other cluster"},
			&cli.BoolFlag{Name: "all", Usage: "copy every group that has offsets"},
			&cli.BoolFlag{Name: "execute", Usage: "apply the new offsets"},
			base.PreviewFlag("execute"),
			base.OutputFlag(),
		),
		Action: groupCopy,
	}
}

// copiedGroup is the result of group copy for one group.
type copiedGroup struct {
	Group    string                  `json:"group"`
	Executed bool                    `json:"executed"`
	Offsets  []operations.OffsetMove `json:"offsets"`
	Skipped  []string                `json:"skipped_topics,omitempty"`
}

func groupCopy(c *cli.Context) error {
	if c.Bool("all") == c.Args().Present() {
		return base.Usagef("name the groups to copy, or use --all")
	}
	to, err := connectDestination(c)
	if err != nil {
		return err
	}
	defer to.Close()
	from, err := base.Connect(c)
	if err != nil {
		return err
	}
	defer from.Close()
	origin := operations.NewClient(from)

	names := c.Args().Slice()
	if c.Bool("all") {
		ctx, cancel := base.WithTimeLimit(c, "timeout")
		listed, err := operations.ListGroups(ctx, origin, nil, nil)
		cancel()
		if err != nil {
			return err
		}
		for _, g := range listed {
			names = append(names, g.Group)
		}
	}
	done, failures := []copiedGroup{}, []error(nil)
	for _, name := range names {
		ctx, cancel := base.WithTimeLimit(c, "timeout")
		copied, err := copyGroup(ctx, origin, to, name, c.Bool("execute"))
		cancel()
		switch {
		case err != nil:
			failures = append(failures, err)
		case len(copied.Offsets) > 0:
			done = append(done, copied)
		case !c.Bool("all"):
			failures = append(failures,
				operations.Missing("group %s has no offsets for topics of the other cluster", name))
		}
		if c.Context.Err() != nil {
			break
		}
	}
	return printCopies(c, done, errors.Join(failures...))
}

// connectDestination connects to the other cluster. It never uses the credentials that are meant for --brokers.
func connectDestination(c *cli.Context) (operations.Client, error) {
	if strings.Trim(c.String("to"), ", ") == "" {
		return operations.Client{}, base.Usagef("--to is missing")
	}
	connector, err := base.NewConnector(base.ConnectorOptions{
		Brokers: []string{c.String("to")}, Config: c.String("to-config"),
		AskPassword: func(user string) (string, error) {
			return base.AskSecret(c, "Password for "+user+" in the other cluster",
				"the file in --to-config has no password")
		},
	})
	if err != nil {
		return operations.Client{}, destinationError(err)
	}
	connector.ApplyProperties(c)
	cl, err := connector.Dial(c.Context, c.Duration("timeout"))
	if err != nil {
		return operations.Client{}, destinationError(err)
	}
	return operations.NewClient(cl), nil
}

// destinationError adapts the advice in a connection error to the flags for the other cluster.
func destinationError(err error) error {
	flags := strings.NewReplacer("--brokers", "--to", "--user or --client-config", "--to-config",
		"--client-config", "--to-config", "--ca-file", "ssl.truststore.location in --to-config")
	return operations.Reworded("the other cluster: "+flags.Replace(err.Error()), err)
}

func copyGroup(ctx context.Context, from, to operations.Client, group string, execute bool) (copiedGroup, error) {
	result := copiedGroup{Group: group}
	state, err := operations.DescribeGroup(ctx, from, group)
	if err != nil {
		return result, err
	}
	offsets, err := operations.CommittedOffsets(ctx, from, group)
	if err != nil || len(offsets) == 0 {
		return result, err
	}
	if len(state.Members) > 0 {
		return result, fmt.Errorf("group %s has %s: stop them first", group, humanize.Plural(len(state.Members), "member"))
	}
	target := operations.ResetTarget{
		Flag: "to-group", Exact: operations.TableOf(offsets), Share: state.Type == operations.TypeShare,
	}
	ends, err := to.ListEndOffsets(ctx, base.SortedKeys(target.Exact)...)
	if err != nil {
		return result, fmt.Errorf("group %s, in the other cluster: %w", group, err)
	}
	for _, topic := range base.SortedKeys(target.Exact) {
		if errors.Is(ends[topic][-1].Err, kerr.UnknownTopicOrPartition) {
			result.Skipped = append(result.Skipped, topic)
			delete(target.Exact, topic)
		}
	}
	if len(target.Exact) == 0 {
		return result, nil
	}
	// PlanReset would move such an offset back to the end, but here it shows that the clusters have diverged.
	if i := slices.IndexFunc(offsets, func(o kadm.Offset) bool {
		end, ok := ends.Lookup(o.Topic, o.Partition)
		return ok && end.Err == nil && o.At > end.Offset
	}); i >= 0 {
		o := offsets[i]
		return result, fmt.Errorf("group %s is at offset %d of %s:%d, but the other cluster's partition ends at %d; "+
			"choose its offsets there with balsa group reset-offsets",
			group, o.At, o.Topic, o.Partition, ends[o.Topic][o.Partition].Offset)
	}
	result.Offsets, err = operations.PlanReset(ctx, to, group, target, nil)
	if err == nil && execute {
		err = operations.ExecuteReset(ctx, to, group, result.Offsets)
		result.Executed = true
	}
	if err != nil {
		return result, fmt.Errorf("in the other cluster: %w", err)
	}
	return result, nil
}

func printCopies(c *cli.Context, groups []copiedGroup, failures error) error {
	var rows [][]string
	for _, g := range groups {
		for _, m := range g.Offsets {
			rows = append(rows, []string{
				g.Group, m.Topic, strconv.Itoa(int(m.Partition)), base.OptionalNumber(m.From),
				strconv.FormatInt(m.To, 10),
			})
		}
		if len(g.Skipped) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "group %s: skipped %s, which the other cluster does not have\n",
				base.OneLine(g.Group), base.ShortList(g.Skipped))
		}
	}
	err := base.ShowWith(c, groups, []string{"GROUP", "TOPIC", "PARTITION", "FROM", "TO"}, rows, failures)
	if len(rows) > 0 && !c.Bool("execute") && !base.JSONOutput(c) {
		fmt.Fprintln(c.App.Writer, "Nothing was changed; use --execute to apply these offsets.")
	}
	return err
}
