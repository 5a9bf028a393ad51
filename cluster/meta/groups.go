package meta

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// HardMaxGroupConfigs bounds the groups that have settings of their own.
const HardMaxGroupConfigs = 50_000

// SetGroupConfigs changes a group's settings. A nil value removes a key, and ReplaceAll removes all keys not in Set.
// The group need not exist.
type SetGroupConfigs struct {
	Group      string
	Set        map[string]*string
	ReplaceAll bool
}

// clientMetrics is the prefix of the group names under which client metrics subscriptions are stored. They are kept
// among the group settings because every version can decode those. Clients may not configure a group with this prefix.
const clientMetrics = "\x00client-metrics/"

// ClientMetricsKey is the group under which the settings of a subscription to client metrics are kept.
func ClientMetricsKey(subscription string) string { return clientMetrics + subscription }

// ClientMetricsName returns the subscription name in a key from ClientMetricsKey. ok is false for a real group.
func ClientMetricsName(group string) (subscription string, ok bool) {
	return strings.CutPrefix(group, clientMetrics)
}

// ConfiguredGroups lists, sorted, the groups and the subscriptions to client metrics that have settings.
func (i *Image) ConfiguredGroups() (groups, subscriptions []string) {
	for _, g := range slices.Sorted(maps.Keys(i.GroupConfig)) {
		if name, ok := ClientMetricsName(g); ok {
			subscriptions = append(subscriptions, name)
		} else {
			groups = append(groups, g)
		}
	}
	return groups, subscriptions
}

func (SetGroupConfigs) kind() kind { return kindSetGroupConfigs }

func (c SetGroupConfigs) encode(w *writer) {
	w.string(c.Group)
	w.changes(c.Set)
	w.bool(c.ReplaceAll)
}

func (w *writer) groupConfigs(m map[string]map[string]string) { writeMap(w, m, w.strings) }

func (r *reader) groupConfigs() map[string]map[string]string {
	if m := readMap(r, 2, r.strings); len(m) > 0 {
		return m
	}
	return nil
}

func (c SetGroupConfigs) apply(e *edit) (any, error) {
	if err := e.img.needsMetadataLevel(); err != nil {
		return nil, err
	}
	if c.Group == "" || len(c.Group) > maxStringLength {
		return nil, refuse(kerr.InvalidRequest, "a group's name has 1 to %d characters", maxStringLength)
	}
	configs, err := alterConfigs(e.img.GroupConfig[c.Group], c.Set, c.ReplaceAll)
	if err != nil {
		return nil, err
	}
	if maps.Equal(configs, e.img.GroupConfig[c.Group]) {
		return nil, nil
	}
	next := cloneMap(e.img.GroupConfig)
	if len(configs) == 0 {
		delete(next, c.Group)
	} else {
		next[c.Group] = configs
	}
	if len(next) > HardMaxGroupConfigs {
		return nil, refuse(kerr.PolicyViolation, "%d groups have settings, the limit is %d", len(e.img.GroupConfig), HardMaxGroupConfigs)
	}
	e.img.GroupConfig = next
	return nil, nil
}
