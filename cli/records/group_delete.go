package records

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func groupDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete groups with their offsets", ArgsUsage: "GROUP...",
		Description: `A group that has members cannot be deleted.

` + base.RemovalHelp + `

Examples:
  balsa group delete billing --dry-run
  balsa group delete billing
  balsa group delete billing --if-exists`,
		Flags: base.ClientFlags(base.RemovalFlags(&cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a group does not exist",
		})...),
		Action: groupDelete,
	}
}

func groupDelete(c *cli.Context) error {
	names := c.Args().Slice()
	var plan []groupStatus
	var refusals error
	offsets := map[string]*int64{}
	look := func() (p base.Preview, err error) {
		err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
			plan, refusals = previewDelete(ctx, c, adm, names, &p.Scope)
			return nil
		})
		clear(offsets)
		for _, s := range plan {
			offsets[s.Group] = s.Offsets
		}
		for _, name := range names {
			p.Lines = append(p.Lines, "group "+name+" would be deleted"+base.Contents{Offsets: offsets[name]}.Text())
		}
		return p, err
	}

	// A group that has committed since the question is in use, so the question is repeated.
	if base.ShouldPrompt(c) {
		if ok, err := base.ConfirmPreview(c, look); !ok {
			return err
		}
	} else if _, err := look(); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return errors.Join(refusals, printGroupStatuses(c, plan))
	}

	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		done, failures := []groupStatus{}, []error(nil)
		answers, err := adm.DeleteGroups(ctx, names...)
		if err != nil {
			return err
		}
		for _, a := range answers.Sorted() {
			switch {
			case errors.Is(a.Err, kerr.GroupIDNotFound) && c.Bool("if-exists"):
				done = append(done, groupStatus{Group: a.Group, Status: "not there"})
			case a.Err != nil:
				failures = append(failures, operations.GroupError(a.Group, a.Err, a.ErrMessage))
			default:
				done = append(done, groupStatus{a.Group, "deleted", offsets[a.Group]})
			}
		}
		return errors.Join(append(failures, printGroupStatuses(c, done))...)
	})
}

// previewDelete returns the groups that would be deleted, and an error for those that would be refused. It adds their
// offsets to the scope.
func previewDelete(ctx context.Context, c *cli.Context, adm operations.Client, names []string, scope *operations.Scope,
) ([]groupStatus, error) {
	states, failed := operations.DescribeGroups(ctx, adm, names...)
	done, failures := []groupStatus{}, []error(nil)
	for _, name := range base.SortedKeys(failed) {
		if c.Bool("if-exists") && base.ExitCode(failed[name]) == base.ExitNotFound {
			done = append(done, groupStatus{Group: name, Status: "not there"})
			continue
		}
		failures = append(failures, failed[name])
	}
	for _, s := range states {
		offsets, err := operations.CommittedOffsets(ctx, adm, s.Group)
		if len(s.Members) > 0 {
			err = operations.GroupError(s.Group, kerr.NonEmptyGroup, "")
		}
		if err != nil {
			failures = append(failures, err)
			continue
		}
		for _, o := range offsets {
			scope.Depends(s.Group, o.Topic, o.Partition, o.At)
		}
		done = append(done, groupStatus{s.Group, "would be deleted with " + humanize.Plural(len(offsets), "offset"), base.CountOf(offsets)})
	}
	return done, errors.Join(failures...)
}

// groupStatus is the result of group delete for one group.
type groupStatus struct {
	Group   string `json:"group"`
	Status  string `json:"status"`
	Offsets *int64 `json:"offsets,omitempty"`
}

func printGroupStatuses(c *cli.Context, all []groupStatus) error {
	return base.ShowLines(c, all, func(s groupStatus) string {
		if s.Status == "deleted" {
			return s.Group + ": deleted" + base.Contents{Offsets: s.Offsets}.Text()
		}
		return s.Group + ": " + s.Status
	})
}

func groupDeleteOffsetsCommand() *cli.Command {
	return &cli.Command{
		Name: "delete-offsets", Usage: "delete a group's offsets for some topics", ArgsUsage: "GROUP",
		Description: `Offsets cannot be deleted for a topic that members of the group are consuming.

` + base.RemovalHelp + `

Examples:
  balsa group delete-offsets billing --topic orders
  balsa group delete-offsets billing --topic orders:3 --topic returns`,
		Flags: base.ClientFlags(
			&cli.StringSliceFlag{
				Name: "topic", Aliases: []string{"t"}, Usage: "delete the offsets of this `TOPIC[:PARTITION]`",
				Required: true,
			},
			base.YesFlag(), base.DryRunFlag(),
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			wanted, err := selectedPartitions(c)
			if err != nil {
				return err
			}
			if base.ShouldPrompt(c) {
				line := fmt.Sprintf("the offsets of group %s in %s would be deleted", args[0], base.ShortList(c.StringSlice("topic")))
				if ok, err := base.ConfirmRemoval(c, []string{line}); !ok {
					return err
				}
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				group := args[0]
				remove, err := offsetRemover(ctx, adm, group, wanted)
				if err != nil {
					return err
				}
				committed, err := operations.CommittedOffsets(ctx, adm, group)
				if err != nil {
					return err
				}
				var set kadm.TopicsSet
				for _, o := range committed {
					if wanted.Has(o.Topic, o.Partition) {
						set.Add(o.Topic, o.Partition)
					}
				}
				if len(set) == 0 {
					return base.Errorf(base.ExitNotFound, "group %s has no offset in these partitions", group)
				}
				answers, status := kadm.DeleteOffsetsResponses{}, "deleted"
				if c.Bool("dry-run") {
					status = "would be deleted"
					for _, t := range set.Sorted() {
						answers[t.Topic] = map[int32]error{}
						for _, p := range t.Partitions {
							answers[t.Topic][p] = nil
						}
					}
				} else if answers, err = remove(set); err != nil {
					return operations.GroupError(group, err, "")
				}
				type row struct {
					Topic     string `json:"topic"`
					Partition int32  `json:"partition"`
					Status    string `json:"status"`
				}
				rows, failures := []row{}, []error(nil)
				for _, t := range base.SortedKeys(answers) {
					for _, p := range base.SortedKeys(answers[t]) {
						if err := answers[t][p]; err != nil {
							failures = append(failures, fmt.Errorf("%s:%d: %w", t, p, operations.GroupError(group, err, "")))
							continue
						}
						rows = append(rows, row{t, p, status})
					}
				}
				err = base.ShowLines(c, rows, func(r row) string { return fmt.Sprintf("%s:%d: offset %s", r.Topic, r.Partition, r.Status) })
				return errors.Join(append(failures, err)...)
			})
		},
	}
}

// offsetRemover returns a function that deletes offsets with the right request for the group's type.
func offsetRemover(ctx context.Context, adm operations.Client, group string, wanted operations.WantedTopics,
) (func(kadm.TopicsSet) (kadm.DeleteOffsetsResponses, error), error) {
	s, err := operations.DescribeGroup(ctx, adm, group)
	if err != nil {
		return nil, err
	}
	for _, m := range s.Members { // the coordinator does not know the subscriptions of RocketMQ consumers
		for _, topic := range m.Topics {
			if _, ok := wanted[topic]; ok {
				return nil, fmt.Errorf("%s: %w", topic, operations.GroupError(group, kerr.GroupSubscribedToTopic, ""))
			}
		}
	}
	if s.Type != operations.TypeShare {
		return func(set kadm.TopicsSet) (kadm.DeleteOffsetsResponses, error) {
			return adm.DeleteOffsets(ctx, group, set)
		}, nil
	}
	for _, partitions := range wanted {
		if len(partitions) > 0 {
			return nil, base.Usagef("a share group's offsets can only be deleted for whole topics; omit the partitions")
		}
	}
	return func(set kadm.TopicsSet) (kadm.DeleteOffsetsResponses, error) {
		return operations.DeleteShareOffsets(ctx, adm, group, set)
	}, nil
}
