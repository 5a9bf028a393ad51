package mirror

import (
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func forceFlag() cli.Flag {
	return &cli.BoolFlag{
		Name:  "force",
		Usage: "continue even if tombstones may have been missed, or the status lists something as missing or blocking",
	}
}

func promoteCommand() *cli.Command {
	return &cli.Command{
		Name: "promote", Usage: "finish the copy, and make the topics writable", ArgsUsage: "MIRROR",
		Description: `Stop the producers at the source first. The promotion waits until the source has had no writes
for a few seconds, no transaction is open, and all records and group offsets are here. Producers that already use this
cluster retry meanwhile. A promotion cannot be undone once it has finished. It names what is not copied, and is refused
if the status lists something as missing or blocking.

Examples:
  balsa mirror promote old --wait
  balsa mirror promote old --topics 'orders.*' --wait --timeout 5m`,
		Flags: base.APIFlags(append(waitFlags("the topics are writable"),
			topicsFlag(), forceFlag(), base.DryRunFlag(), base.OutputFlag(),
		)...),
		Action: promote,
	}
}

func promote(c *cli.Context) error {
	return switchOver(c, api.MirrorPromote, api.MirrorChange{Topics: topicsOf(c)}, promoted(topicsOf(c)))
}

// switchOver starts a promotion or a reversal. With --wait, it then waits until finished is satisfied.
func switchOver(
	c *cli.Context, action api.MirrorAction, with api.MirrorChange, finished func(*api.Mirror) (bool, error),
) error {
	with.Force, with.DryRun = c.Bool("force"), c.Bool("dry-run")
	return base.WithAPI(c, func(client api.Client) error {
		result, err := change(c, client, action, with)
		if err != nil {
			return err
		}
		named := topicsText(result.Topics)
		planned, started, done := named+" would be promoted", "promoting "+named, "promoted "+named
		if action == api.MirrorReverse {
			planned, started = named+" would be closed at the source and promoted here", "reversing "+named
		}
		switch {
		case with.DryRun:
			return showResult(c, result, planned, gapLines(result)...)
		case !c.Bool("wait"):
			return showResult(c, result, started, gapLines(result, "  next: "+suggest(c, "status"))...)
		}
		last, err := await(c, client, finished)
		if err != nil {
			return err
		}
		result.Mirror = *last
		var next []string
		if action == api.MirrorReverse {
			done, next = reversalOutcome(last)
		}
		return showResult(c, result, done, gapLines(result, next...)...)
	})
}

// reversalOutcome says which topics the former source copies after a reversal, and what to do next.
func reversalOutcome(m *api.Mirror) (outcome string, next []string) {
	var stopped []string
	for _, t := range m.Topics {
		if t.NotReversed {
			stopped = append(stopped, t.Name)
		}
	}
	outcome = "reversed; this cluster is writable, and its former source copies from it"
	step := "run balsa mirror list against the former source, and check that no partition has stopped"
	if len(stopped) > 0 {
		outcome += ", but does not continue its own " + topicsText(stopped)
		step = "run balsa mirror status against the former source, which may have records that are not here"
	}
	return outcome, []string{"  next: " + step}
}

// promoted returns a function for await that is satisfied when the topics that match a list of patterns are writable.
// An empty list matches all topics.
func promoted(list string) func(*api.Mirror) (bool, error) {
	patterns, _ := config.CompilePatterns(list) // topicsFlag has checked them
	return func(m *api.Mirror) (bool, error) {
		done := list != "" || m.State != api.MirrorPromoting
		for _, t := range m.Topics {
			switch {
			case list != "" && !patterns.Match(t.Name):
			case t.State == api.MirrorCopying:
				return false, fmt.Errorf("the promotion of %s was cancelled", t.Name)
			case t.State == api.MirrorStopped:
				return false, base.Errorf(base.ExitUnhealthy, "%s cannot be promoted, because copying has stopped: %s",
					t.Name, t.Reason)
			case t.State != api.MirrorPromoted || t.Promoted < t.Partitions:
				done = false
			}
		}
		return done, nil
	}
}

func cancelCommand() *cli.Command {
	return &cli.Command{
		Name: "cancel", Usage: "cancel a promotion or reversal that is still waiting", ArgsUsage: "MIRROR",
		Description: `The mirror continues to copy. Topics that have become writable stay so.

For a mirror of RabbitMQ, all messages of its queues move back to the source. That needs confirmation, or --yes.

Examples:
  balsa mirror cancel old`,
		Flags: base.APIFlags(base.RemovalFlags(topicsFlag())...),
		Action: func(c *cli.Context) error {
			with, outcome := api.MirrorChange{Topics: topicsOf(c), DryRun: c.Bool("dry-run")}, "cancelled"
			if with.DryRun {
				outcome = "would be cancelled"
			}
			return apply(c, api.MirrorCancel, with, outcome)
		},
	}
}

func failoverCommand() *cli.Command {
	return &cli.Command{
		Name: "failover", Usage: "make the topics writable at once, without the source", ArgsUsage: "MIRROR",
		Description: `Use this command if the source is lost. Records that have not been copied are missing, open
transactions are aborted, and a transaction may be committed in one partition but missing from another. The command
shows what may be missing and asks for confirmation. In a script, it needs --yes.

As soon as this cluster reaches a Balsa source again, it closes the topics there, so that no client writes to both
clusters. --trial and --topics leave them open. If the source is available, use promote or reverse, which lose nothing.

Examples:
  balsa mirror failover primary --dry-run
  balsa mirror failover primary --yes`,
		Flags: base.APIFlags(base.RemovalFlags(
			topicsFlag(), &cli.BoolFlag{Name: "trial", Usage: "leave the source's topics open for its clients"},
		)...),
		Action: func(c *cli.Context) error {
			with := api.MirrorChange{Topics: topicsOf(c), Trial: c.Bool("trial")}
			return confirmed(c, api.MirrorFailover, with, func(r *api.MirrorResult, preview bool) (string, []string) {
				outcome, lines := describeFailover(r, preview)
				if with.Topics == "" && !with.Trial {
					lines = append(lines, operations.FailoverCloses)
				}
				return outcome, lines
			})
		},
	}
}

func describeFailover(r *api.MirrorResult, preview bool) (outcome string, lines []string) {
	outcome, aborted := "promoted "+topicsText(r.Topics)+" without the source", "Aborted"
	if preview {
		outcome, aborted = topicsText(r.Topics)+" would be promoted without the source", "Would abort"
	}
	lines = append(lines, operations.FailoverLoss(&r.Mirror, time.Now()))
	if r.Mirror.Definitions > 0 {
		lines = append(lines, "Recent changes to users and ACLs may be missing too, including revocations.")
	}
	if len(r.Incomplete) > 0 {
		lines = append(lines,
			"Older records may also be missing in "+topicsText(r.Incomplete)+", whose copy is incomplete.")
	}
	lines = append(lines, gapLines(r)...)
	for _, t := range r.Aborted[:min(len(r.Aborted), maxListed)] {
		lines = append(lines, fmt.Sprintf("%s the transaction of producer %d in %s:%d, from offset %d.",
			aborted, t.ProducerID, t.Topic, t.Partition, t.FirstOffset))
	}
	if more := len(r.Aborted) - maxListed; more > 0 {
		lines = append(lines, fmt.Sprintf("%s %d more; -o json lists all.", aborted, more))
	}
	waiting := 0
	for _, t := range r.Mirror.Topics {
		if !preview && slices.Contains(r.Topics, t.Name) {
			waiting += t.Partitions - t.Promoted
		}
	}
	if waiting > 0 {
		lines = append(lines, "Not writable until a leader is available: "+humanize.Plural(waiting, "partition")+".")
	}
	return outcome, lines
}

func reverseCommand() *cli.Command {
	return &cli.Command{
		Name: "reverse", Usage: "swap the roles of this cluster and its Balsa source", ArgsUsage: "MIRROR",
		Description: `The source closes its topics and queues, this cluster finishes the copy and makes them
writable, and the source then mirrors this cluster. No record or message is lost or copied again. Move the clients to
this cluster afterwards. The command is refused if something would stay behind. If an obstacle appears later, the source
is opened again.

All topics of the mirror are switched. The flags describe the new mirror at the source, so --from names brokers of this
cluster. If this cluster requires authentication, the source's brokers need a properties file for that mirror. The
user of this mirror needs ALTER on the source cluster.

Examples:
  balsa mirror reverse primary --wait
  balsa mirror reverse primary --name west --from west-1:9092 --wait`,
		Flags: settingFlags(append(waitFlags("the roles are swapped"),
			&cli.StringFlag{
				Name: "name", DefaultText: "the source's mirror of this cluster, or else the same name",
				Usage: "name of the new `MIRROR` at the source",
			},
			forceFlag(), base.DryRunFlag(),
		)...),
		Action: reverse,
	}
}

func reverse(c *cli.Context) error {
	settings, err := settingsOf(c)
	if err != nil {
		return err
	}
	with := api.MirrorChange{Name: c.String("name"), Settings: meta.AsChanges(settings)}
	return switchOver(c, api.MirrorReverse, with, reversed)
}

// reversed is the condition of reverse --wait.
func reversed(m *api.Mirror) (bool, error) {
	switch {
	case m.Reversing:
		return false, nil
	case m.Cancelled != "":
		return false, fmt.Errorf("the reversal was cancelled, and the source stays the primary, because %s", m.Cancelled)
	}
	return promoted("")(m)
}
