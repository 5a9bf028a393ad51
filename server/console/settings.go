package console

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Settings lists the settings of a topic or a broker. Those that differ from the default come first.
type Settings struct {
	Topic    string    `json:"topic,omitempty"`
	Broker   string    `json:"broker,omitempty"`
	Brokers  []int32   `json:"brokers,omitempty"` // the live brokers
	Settings []Setting `json:"settings"`
}

// Setting is the effective value of one setting.
type Setting struct {
	Name    string  `json:"name"`
	Value   *string `json:"value"`             // nil if the setting is unset or secret
	Meaning string  `json:"meaning,omitempty"` // the value with a unit
	// Source is default, cluster or topic for a topic setting. For a broker setting it is default, file, cluster or
	// broker.
	Source   string `json:"source"`
	Secret   bool   `json:"secret,omitempty"`
	ReadOnly bool   `json:"read_only,omitempty"`
	NoEffect bool   `json:"no_effect,omitempty"` // accepted for compatibility with Kafka, but ignored
	About    string `json:"about,omitempty"`
}

// settingGroups are the settings as their page lists them.
type settingGroups struct {
	Changed, Defaults []Setting
	Hidden            int
}

// Groups separates changed settings from those with default values. Unless the argument `all` is true, it hides the
// unchanged settings that have no effect.
func (s *Settings) Groups(all bool) (g settingGroups) {
	for _, setting := range s.Settings {
		switch {
		case setting.Source != "default":
			g.Changed = append(g.Changed, setting)
		case setting.NoEffect && !all:
			g.Hidden++
		default:
			g.Defaults = append(g.Defaults, setting)
		}
	}
	return g
}

func readSettings(v *visit) (*Settings, error) {
	out := &Settings{Topic: v.query.Get("topic"), Settings: []Setting{}}
	target := operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeTopic, Name: out.Topic}
	scope := config.ScopeTopic
	if out.Topic == "" {
		scope = config.ScopeBroker
		id, err := number(v.query, "broker", int64(v.c.o.Config().NodeID()), 0, math.MaxInt32)
		if err != nil {
			return nil, err
		}
		brokers, err := v.adm.ListBrokers(v.ctx)
		if err != nil {
			return nil, err
		}
		out.Broker, out.Brokers = strconv.FormatInt(id, 10), brokers.NodeIDs()
		target = operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBroker, Name: out.Broker}
	}
	described, err := operations.DescribeConfigs(v.ctx, v.adm, []operations.ConfigTarget{target})
	if len(described) == 0 {
		return nil, cmp.Or(err, operations.Missing("%s has no settings", target))
	}
	var defaults []Setting
	for _, c := range described[0].Configs {
		s := Setting{
			Name: c.Name, Value: c.Value, Meaning: inUnits(c.Name, operations.TextOf(c.Value)), Source: sourceText(c.Source, out.Topic != ""),
			Secret: c.IsSensitive, ReadOnly: c.ReadOnly, About: strings.ReplaceAll(operations.TextOf(c.Documentation), "`", ""),
		}
		if known := config.Lookup(scope, c.Name); known != nil {
			s.NoEffect = known.NoEffect()
		}
		switch {
		case !v.matchesFilter(c.Name):
		case s.Source == "default":
			defaults = append(defaults, s)
		default:
			out.Settings = append(out.Settings, s)
		}
	}
	out.Settings = append(out.Settings, defaults...)
	return out, nil
}

func sourceText(source kmsg.ConfigSource, ofTopic bool) string {
	switch {
	case source == kmsg.ConfigSourceDefaultConfig:
		return "default"
	case source == kmsg.ConfigSourceDynamicTopicConfig:
		return "topic"
	case ofTopic || source == kmsg.ConfigSourceDynamicDefaultBrokerConfig:
		return "cluster"
	case source == kmsg.ConfigSourceDynamicBrokerConfig:
		return "broker"
	}
	return "file"
}

// inUnits formats a duration or a size with a readable unit. It returns "" for other settings, and for values that mean
// no limit.
func inUnits(name, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	switch {
	case err != nil || n < 0 || n > math.MaxInt64/int64(time.Millisecond):
	case strings.HasSuffix(name, ".ms") && n < 60_000 && n%1000 != 0:
		return value + " ms"
	case strings.HasSuffix(name, ".ms"):
		return durationText(time.Duration(n) * time.Millisecond)
	case strings.HasSuffix(name, ".bytes"):
		return humanize.Bytes(n)
	}
	return ""
}

// Quotas is one page of the list of quotas.
type Quotas struct {
	Paging
	Quotas []Quota `json:"quotas"`
}

// Quota is one limit. User, Client and IP identify the entity; each is a name, defaultEntity or empty.
type Quota struct {
	User   string  `json:"user,omitempty"`
	Client string  `json:"client,omitempty"`
	IP     string  `json:"ip,omitempty"`
	Quota  string  `json:"quota"`
	Value  float64 `json:"value"`
}

// defaultEntity stands for every user, client or address that has no quota of its own. Kafka's tools use the same
// notation.
const defaultEntity = "<default>"

// Text returns the value with its unit.
func (q Quota) Text() string {
	if strings.HasSuffix(q.Quota, "_byte_rate") {
		return humanize.Bytes(int64(q.Value)) + "/s"
	}
	return strconv.FormatFloat(q.Value, 'f', -1, 64)
}

func readQuotas(v *visit) (*Quotas, error) {
	described, err := operations.DescribeQuotas(v.ctx, v.adm.Client, nil, false)
	if err != nil {
		return nil, operations.BrokerError("quotas", err, "")
	}
	var all []Quota
	for _, d := range described {
		names := map[string]string{}
		for _, part := range d.Entity {
			names[part.Type] = *cmp.Or(part.Name, new(defaultEntity))
		}
		for _, value := range d.Values {
			all = append(all, Quota{names["user"], names["client-id"], names["ip"], value.Key, value.Value})
		}
	}
	slices.SortFunc(all, func(a, b Quota) int {
		return slices.Compare([]string{a.User, a.Client, a.IP, a.Quota}, []string{b.User, b.Client, b.IP, b.Quota})
	})
	out := &Quotas{}
	out.Quotas, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

// Text returns the value for a form, or "" if it is not set.
func (s Setting) Text() string { return operations.TextOf(s.Value) }
