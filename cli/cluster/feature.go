package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func FeatureCommand() *cli.Command {
	return &cli.Command{
		Name: "feature", Aliases: []string{"features"}, Usage: "list and raise feature levels after an upgrade",
		Subcommands: []*cli.Command{featureListCommand(), featureUpgradeCommand()},
	}
}

// clusterFeature is a feature of the brokers, and the level that the cluster uses.
type clusterFeature struct {
	Feature string `json:"feature"`
	Level   int16  `json:"level"`  // 0 if disabled
	Newest  int16  `json:"newest"` // the highest level that all brokers support
	// Highest is the highest level that any broker supports. Older lists the brokers that do not support that level.
	Highest int16   `json:"highest"`
	Older   []int32 `json:"older_brokers,omitempty"`
}

// clusterFeatures asks every live broker for its supported features. Brokers that are down are not asked; the cluster
// itself checks them when a level is raised.
func clusterFeatures(ctx context.Context, adm operations.Client) ([]clusterFeature, error) {
	m, err := adm.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	found := map[string]*clusterFeature{}
	supported := map[string]map[int32]int16{} // by feature and broker
	for _, id := range m.Brokers.NodeIDs() {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "balsa", "1"
		kresp, err := adm.Kafka.Broker(int(id)).Request(ctx, req)
		if err != nil {
			return nil, operations.BrokerError(fmt.Sprintf("broker %d", id), err, "")
		}
		resp := kresp.(*kmsg.ApiVersionsResponse)
		for _, s := range resp.SupportedFeatures {
			f := found[s.Name]
			if f == nil {
				f = &clusterFeature{Feature: s.Name, Newest: s.MaxVersion}
				found[s.Name], supported[s.Name] = f, map[int32]int16{}
			}
			f.Highest = max(f.Highest, s.MaxVersion)
			supported[s.Name][id] = s.MaxVersion
		}
		for _, s := range resp.FinalizedFeatures {
			if f := found[s.Name]; f != nil {
				f.Level = max(f.Level, s.MaxVersionLevel)
			}
		}
	}
	var out []clusterFeature
	for _, name := range base.SortedKeys(found) {
		found[name].compare(m.Brokers.NodeIDs(), supported[name])
		out = append(out, *found[name])
	}
	return out, nil
}

// compare sets Newest and Older from the level that each broker supports. A broker that does not know the feature
// supports level 0.
func (f *clusterFeature) compare(brokers []int32, supported map[int32]int16) {
	f.Newest = f.Highest
	for _, id := range brokers {
		if supported[id] < f.Highest {
			f.Newest, f.Older = min(f.Newest, supported[id]), append(f.Older, id)
		}
	}
}

// printOlderBrokers names the brokers whose older version prevents raising a feature. It reports whether there are any.
func printOlderBrokers(w io.Writer, features []clusterFeature) (held bool) {
	for _, f := range features {
		if len(f.Older) == 0 {
			continue
		}
		held = true
		older := "broker " + humanize.Ints(f.Older) + " runs"
		if len(f.Older) > 1 {
			older = "brokers " + humanize.Ints(f.Older) + " run"
		}
		fmt.Fprintf(w, "%s cannot be raised to level %d yet, because %s an older version. Upgrade every broker, then run balsa feature upgrade.\n",
			f.Feature, f.Highest, older)
	}
	return held
}

func featureListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls", "describe"}, Usage: "list features with their current and newest levels",
		Description: `NEWEST is the highest level that all brokers support. After all brokers are upgraded, it may be
higher than LEVEL.

Examples:
  balsa feature list
  balsa feature list -o json | jq '.[] | select(.newest > .level)'`,
		Flags: base.ClientFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				features, err := clusterFeatures(ctx, adm)
				if err != nil {
					return err
				}
				var rows [][]string
				for _, f := range features {
					rows = append(rows, []string{f.Feature, strconv.Itoa(int(f.Level)), strconv.Itoa(int(f.Newest))})
				}
				defer printOlderBrokers(c.App.ErrWriter, features)
				return base.Show(c, features, []string{"FEATURE", "LEVEL", "NEWEST"}, rows)
			})
		},
	}
}

func featureUpgradeCommand() *cli.Command {
	return &cli.Command{
		Name: "upgrade", Usage: "raise feature levels once all brokers are upgraded", ArgsUsage: "[FEATURE[=LEVEL]...]",
		Description: `Raises the named features, or all features, to the newest level or the given one. Afterwards,
brokers whose version does not support that level cannot rejoin the cluster.

Examples:
  balsa feature upgrade --dry-run
  balsa feature upgrade
  balsa feature upgrade balsa.version`,
		Flags:  base.ClientFlags(base.YesFlag(), base.DryRunFlag(), base.OutputFlag()),
		Action: featureUpgrade,
	}
}

func featureUpgrade(c *cli.Context) error {
	args := c.Args().Slice()
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		features, err := clusterFeatures(ctx, adm)
		if err != nil {
			return err
		}
		updates, err := planUpgrade(features, args)
		if err != nil {
			return err
		}
		if len(updates) > 0 {
			if err := updateFeatures(ctx, adm, updates, true); err != nil {
				return err
			}
			printNarrowedACLs(ctx, c.App.ErrWriter, adm, features, updates)
		}
		if len(updates) > 0 && !c.Bool("dry-run") {
			var effects []string
			for _, u := range updates {
				effects = append(effects, fmt.Sprintf(
					"raising %s to %d prevents a downgrade to versions without that level", u.Feature, u.MaxVersionLevel))
			}
			if ok, err := base.ConfirmEffects(c, effects...); !ok {
				return err
			}
			ctx, cancel := base.WithTimeLimit(c, "timeout")
			defer cancel()
			if err := updateFeatures(ctx, adm, updates, false); err != nil {
				return err
			}
		}
		type row struct {
			Feature string `json:"feature"`
			Before  int16  `json:"before"`
			After   int16  `json:"after"`
			Status  string `json:"status"`
		}
		status := "raised"
		if c.Bool("dry-run") {
			status = "would be raised"
		}
		rows, table := []row{}, [][]string(nil)
		for _, u := range updates {
			i := slices.IndexFunc(features, func(f clusterFeature) bool { return f.Feature == u.Feature })
			rows = append(rows, row{u.Feature, features[i].Level, u.MaxVersionLevel, status})
			table = append(table, []string{u.Feature, strconv.Itoa(int(features[i].Level)), strconv.Itoa(int(u.MaxVersionLevel)), status})
		}
		if len(updates) == 0 && !base.JSONOutput(c) {
			printNothingRaised(c.App.Writer, features)
			return nil
		}
		defer printOlderBrokers(c.App.ErrWriter, features)
		return base.Show(c, rows, []string{"FEATURE", "BEFORE", "AFTER", "STATUS"}, table)
	})
}

// printNarrowedACLs lists the ACLs that will cover less, if the updates migrate the ACLs.
func printNarrowedACLs(
	ctx context.Context, w io.Writer, adm operations.Client, features []clusterFeature, updates []kadm.FeatureUpdate,
) {
	below := func(f clusterFeature) bool { return f.Feature == meta.FeatureBalsa && f.Level < meta.ClosedLevel }
	reaches := func(u kadm.FeatureUpdate) bool {
		return u.Feature == meta.FeatureBalsa && u.MaxVersionLevel >= meta.ClosedLevel
	}
	if !slices.ContainsFunc(features, below) || !slices.ContainsFunc(updates, reaches) {
		return
	}
	lines, err := adm.API().NarrowedACLs(ctx)
	if err != nil {
		lines = []string{"some ACLs may cover less, which the broker's log then lists: " + operations.ErrorText(err)}
	}
	for _, line := range lines {
		fmt.Fprintf(w, "balsa: from level %d on, %s\n", meta.ClosedLevel, line)
	}
}

// printNothingRaised says why an upgrade had nothing to do.
func printNothingRaised(w io.Writer, features []clusterFeature) {
	switch {
	case printOlderBrokers(w, features):
	case slices.ContainsFunc(features, func(f clusterFeature) bool { return f.Level < f.Newest }):
		fmt.Fprintln(w, "The features have the requested levels already; balsa feature list shows newer ones.")
	default:
		fmt.Fprintln(w, "Every feature has its newest level.")
	}
}

// planUpgrade returns the updates that raise the named features, or all features if names is empty.
func planUpgrade(features []clusterFeature, names []string) ([]kadm.FeatureUpdate, error) {
	var updates []kadm.FeatureUpdate
	if len(names) == 0 {
		for _, f := range features {
			if f.Newest > f.Level {
				updates = append(updates, kadm.FeatureUpdate{Feature: f.Feature, MaxVersionLevel: f.Newest})
			}
		}
		return updates, nil
	}
	for _, arg := range names {
		name, text, given := strings.Cut(arg, "=")
		i := slices.IndexFunc(features, func(f clusterFeature) bool { return f.Feature == name })
		if i < 0 {
			return nil, base.Errorf(base.ExitNotFound, "there is no feature %s; balsa feature list shows all", name)
		}
		level := int64(features[i].Newest)
		if given {
			var err error
			if level, err = strconv.ParseInt(text, 10, 16); err != nil || level < 1 {
				return nil, base.Usagef("%q is not a level of %s", text, name)
			}
		}
		switch {
		case level < int64(features[i].Level):
			return nil, base.Usagef("%s has level %d already; an upgrade does not lower it", name, features[i].Level)
		case level > int64(features[i].Level):
			updates = append(updates, kadm.FeatureUpdate{Feature: name, MaxVersionLevel: int16(level)})
		}
	}
	return updates, nil
}

// updateFeatures raises all the levels atomically.
func updateFeatures(ctx context.Context, adm operations.Client, updates []kadm.FeatureUpdate, validateOnly bool) error {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.ValidateOnly = validateOnly
	for _, u := range updates {
		f := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
		f.Feature, f.MaxVersionLevel, f.UpgradeType = u.Feature, u.MaxVersionLevel, 1
		req.FeatureUpdates = append(req.FeatureUpdates, f)
	}
	resp, err := req.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return operations.BrokerError("features", err, operations.TextOf(resp.ErrorMessage))
	}
	var failures []error
	for _, r := range resp.Results {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			failures = append(failures, operations.BrokerError(r.Feature, err, operations.TextOf(r.ErrorMessage)))
		}
	}
	return errors.Join(failures...)
}
