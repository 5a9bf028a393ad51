package meta

import (
	"maps"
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

// GroupConfig returns the settings of a group, which must not be modified, or nil.
func (i *Image) GroupConfig(group string) map[string]string { return i.groupConfigs.Get(group) }

// ConfiguredGroups lists, sorted, the groups and the subscriptions to client metrics that have settings.
func (i *Image) ConfiguredGroups() (groups, subscriptions []string) {
	for g := range i.groupConfigs.All() {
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

func (w *writer) groupConfigs(img *Image) {
	w.uvarint(uint64(img.groupConfigs.Len()))
	for group, configs := range img.groupConfigs.All() {
		w.string(group)
		w.strings(configs)
	}
}

func (r *reader) groupConfigs(img *Image) {
	for group, configs := range readMap(r, 2, r.strings) {
		img.putGroupConfigs(group, configs)
	}
}

func (c SetGroupConfigs) apply(e *edit) (any, error) {
	if err := e.img.needsMetadataLevel(); err != nil {
		return nil, err
	}
	if c.Group == "" || len(c.Group) > maxStringLength {
		return nil, refuse(kerr.InvalidRequest, "a group's name has 1 to %d characters", maxStringLength)
	}
	configs, err := alterConfigs(e.img.GroupConfig(c.Group), c.Set, c.ReplaceAll)
	if err != nil {
		return nil, err
	}
	img, old := e.img, e.img.GroupConfig(c.Group)
	if maps.Equal(configs, old) {
		return nil, nil
	}

	more := amount{bytes: settingsBytes(configs) - settingsBytes(old)}
	if old == nil {
		if n := img.inCluster(img.groupConfigs.Len(), img.tallies.groups.all.count); n >= HardMaxGroupConfigs {
			return nil, refuse(kerr.PolicyViolation, "%d groups have settings, the limit is %d", n, HardMaxGroupConfigs)
		}
		more = amount{1, len(c.Group) + more.bytes}
	}
	if err := img.checkRoom(stockGroups, QualifierOf(c.Group), more); err != nil {
		return nil, err
	}
	img.putGroupConfigs(c.Group, configs)
	return nil, nil
}
