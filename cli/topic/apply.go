package topic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func topicApplyCommand() *cli.Command {
	return &cli.Command{
		Name: "apply", Usage: "create or update the topics that files declare", ArgsUsage: "FILE...",
		Description: `FILE is YAML or JSON, and - is standard input. Only the name of a topic is required:

  topics:
    - name: orders
      partitions: 6
      replication_factor: 3
      config:
        retention.ms: 7d
        retention.bytes: null  # resets the setting

The brokers validate every change before the first one is made. Topics and settings that the files do not mention are
kept. Fewer partitions are an error. So is another replication factor, unless --reassign allows the moves that change
it. They continue after the command has ended. More partitions send most keys to another partition.

A change that can delete records, such as a shorter retention, needs confirmation, or --yes in a script. If the command
is interrupted, run it again.

Examples:
  balsa topic export > topics.yaml
  balsa topic apply topics.yaml --dry-run
  balsa topic apply topics/*.yaml`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "reassign", Usage: "add or remove replicas to reach the declared replication factors"},
			&cli.StringFlag{Name: "throttle", Usage: "with --reassign: limit copying to `BYTES` per second and broker"},
			base.YesFlag(), base.DryRunFlag(), base.OutputFlag(),
		),
		Action: topicApply,
	}
}

// topicChange is the difference between a declaration and the cluster.
type topicChange struct {
	declaration
	create, grow  bool
	resize        bool // the replication factor changes
	settings      []operations.SettingChange
	summary       []string // describes each difference
	losses        []string // describes those that can delete records
	replicaLosses []string // the part of losses that deletes replicas
	existing      *existingTopic
	accepted      bool // the brokers accepted the whole change when it was last sent
}

func topicApply(c *cli.Context) error {
	if c.IsSet("throttle") && !c.Bool("reassign") {
		return base.Usagef("--throttle needs --reassign")
	}
	declared, err := readDeclarations(c)
	if err != nil {
		return err
	}
	// Each request gets its own timeout, because neither a long file nor the question may use it up.
	return base.WithAdmin(c, func(_ context.Context, adm operations.Client) error {
		plan, err := planChanges(c, adm, declared)
		if err = errors.Join(err, sendChanges(c, adm, plan, true)); err != nil {
			return errors.Join(err, errors.New("nothing was changed"))
		}
		warnOfTwoReplicas(c, adm, plan)
		if c.IsSet("throttle") && !slices.ContainsFunc(plan, func(change *topicChange) bool { return change.resize }) {
			base.Notef(c, "no move starts, so --throttle has no effect; balsa partition reassign --throttle changes "+
				"the rate of running moves")
		}
		if ok, err := confirmChanges(c, adm, plan); !ok {
			return err
		}
		if !c.Bool("dry-run") {
			err = sendChanges(c, adm, plan, false)
		}
		statuses := []topicStatus{}
		for _, change := range plan {
			statuses = append(statuses, topicStatus{change.Name, change.status(c.Bool("dry-run")), change.summary})
		}
		return errors.Join(err, printStatuses(c, statuses))
	})
}

// planChanges returns the possible changes, and an error for each declaration that cannot be reached.
func planChanges(c *cli.Context, adm operations.Client, declared []declaration) (plan []*topicChange, err error) {
	if len(declared) == 0 {
		return nil, nil
	}
	var names []string
	for _, d := range declared {
		names = append(names, d.Name)
	}
	existing, err := readTopics(c, adm, names)
	if err != nil {
		return nil, err
	}
	var failures []error
	for _, d := range declared {
		if change, err := compare(d, existing[d.Name], c.Bool("reassign")); err != nil {
			failures = append(failures, base.Usagef("%s: %v", d.Name, err))
		} else {
			plan = append(plan, change)
		}
	}
	return plan, errors.Join(failures...)
}

// compare returns the change that gives a topic its declared state. The topic is nil if it does not exist.
func compare(d declaration, t *existingTopic, mayResize bool) (*topicChange, error) {
	change := &topicChange{declaration: d, existing: t}
	change.resize = t != nil && d.Factor > 0 && !slices.Equal(t.factors, []int{d.Factor})
	switch {
	case t == nil:
		change.create, t = true, &existingTopic{}
		if d.Partitions > 0 {
			change.summary = append(change.summary, humanize.Plural(d.Partitions, "partition"))
		}
		if d.Factor > 0 {
			change.summary = append(change.summary, fmt.Sprint("replication factor ", d.Factor))
		}
	case d.Partitions > 0 && d.Partitions < t.partitions:
		return nil, fmt.Errorf("the topic has %d partitions, which cannot be reduced to %d", t.partitions, d.Partitions)
	case change.resize && !mayResize:
		return nil, fmt.Errorf("the replication factor is %s, not %d; use --reassign, or balsa partition reassign",
			humanize.Ints(t.factors), d.Factor)
	case d.Partitions > t.partitions:
		change.grow = true
		change.summary = append(change.summary, fmt.Sprintf("partitions from %d to %d", t.partitions, d.Partitions))
	}
	for _, name := range base.SortedKeys(d.Config) {
		wanted, current := d.Config[name], t.Find(name)
		isSet := current != nil && current.Source == t.Own()
		var summary string
		switch {
		case wanted == nil && !isSet:
			if err := config.Known(config.ScopeTopic, name); err != nil {
				return nil, err
			}
			continue
		case wanted == nil:
			summary = fmt.Sprintf("%s from %s to its default", name, operations.TextOf(current.Value))
		case !isSet:
			summary = name + "=" + *wanted
		case canonical(*wanted) == canonical(operations.TextOf(current.Value)):
			continue
		default:
			summary = fmt.Sprintf("%s from %s to %s", name, operations.TextOf(current.Value), *wanted)
		}
		change.settings = append(change.settings, operations.SettingChange{Name: name, Value: wanted})
		change.summary = append(change.summary, summary)
	}
	if !change.create {
		change.losses = t.RecordLosses(change.settings)
	}
	if change.resize {
		summary := fmt.Sprintf("replication factor from %s to %d", humanize.Ints(t.factors), d.Factor)
		change.summary = append(change.summary, summary)
		if d.Factor < slices.Max(t.factors) {
			change.replicaLosses = []string{d.Name + ": lowering the " + summary + " deletes replicas"}
			change.losses = append(change.losses, change.replicaLosses...)
		}
	}
	return change, nil
}

// canonical returns one spelling for equal values, because brokers may report 0.50 as 0.5, or True as true.
func canonical(value string) string {
	value = strings.Join(config.SplitList(value), ",")
	if n, err := strconv.ParseInt(value, 10, 64); err == nil {
		return strconv.FormatInt(n, 10)
	}
	if f, err := strconv.ParseFloat(value, 64); err == nil {
		return strconv.FormatFloat(f, 'g', -1, 64)
	}
	if lower := strings.ToLower(value); lower == "true" || lower == "false" {
		return lower
	}
	return value
}

func warnOfTwoReplicas(c *cli.Context, adm operations.Client, plan []*topicChange) {
	var names []string
	for _, change := range plan {
		if change.create && change.Factor == 2 {
			names = append(names, change.Name)
		}
	}
	if len(names) > 0 {
		ctx, cancel := base.WithTimeLimit(c, "timeout")
		defer cancel()
		base.WarnTwoReplicas(ctx, c, adm, "a partition of "+base.ShortList(names))
	}
}

// confirmChanges asks at a terminal. A script needs --yes for losses, and is only warned of more partitions.
func confirmChanges(c *cli.Context, adm operations.Client, plan []*topicChange) (bool, error) {
	var losses []string
	totals := map[string]int{}
	for _, change := range plan {
		if !change.create && len(change.losses) == 0 && base.ReportsEffects(c) {
			change.losses = change.existing.BackfillLosses(c.Context, adm, change.settings, new(operations.Scope))
		}
		losses = append(losses, change.losses...)
		if change.grow {
			totals[change.Name] = change.Partitions
		}
	}
	growth := growthEffects(c, adm, totals)
	if len(losses) > 0 && !c.Bool("dry-run") && !base.ShouldPrompt(c) {
		return base.RequireConsent(c, base.ShortList(append(growth, losses...)))
	}

	// Count the records, and ask again if the answer does not cover those that are there afterwards.
	return base.ConfirmPreviewedEffects(c, func() (base.Preview, error) {
		p := base.Preview{Lines: slices.Clone(growth)}
		counted := 0
		for _, change := range plan {
			if len(change.losses) == 0 || counted == base.MaxCountedTopics {
				p.Lines = append(p.Lines, change.losses...)
				continue
			}
			counted++
			ctx, cancel := base.WithTimeLimit(c, "timeout")
			p.Lines = append(p.Lines, change.existing.CountedLosses(ctx, adm, change.settings, &p.Scope)...)
			p.Lines = append(p.Lines, change.replicaLosses...)
			cancel()
		}
		return p, nil
	})
}

func (t *topicChange) status(dryRun bool) string {
	status := "altered"
	switch {
	case !t.create && len(t.summary) == 0:
		return "unchanged"
	case !t.accepted:
		return "not completed"
	case t.create:
		status = "created"
	}
	if dryRun {
		return "would be " + status
	}
	return status
}
