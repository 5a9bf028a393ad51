package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/internal/editdist"
)

// The tables by name.
var (
	topicByName  = map[string]*Setting{}
	brokerByName = map[string]*Setting{}
	groupByName  = map[string]*Setting{}
	clientByName = map[string]*Setting{} // client metrics
)

func init() {
	brokerSettings = slices.Concat(brokerSettings, startupSettings, securitySettings, coordinatorSettings,
		remoteSettings, tierSettings, schemaSettings, zeroMQSettings, teamSettings, proxySettings, singleSignOnSettings)
	for _, t := range slices.Concat(unusedSettings, unusedSecurity, unusedGroups, unusedRemote) {
		for _, s := range t.rows {
			s.Doc = t.doc
		}
		brokerSettings = append(brokerSettings, t.rows...)
	}
	index(brokerSettings, brokerByName)
	index(topicSettings, topicByName)
	index(groupSettings, groupByName)
	index(clientMetricsSettings, clientByName)
	for _, s := range topicSettings {
		for _, y := range s.synonyms {
			b := brokerByName[y.name]
			must(b != nil, y.name)
			// The topic setting's validator also works for a broker setting in another unit, because the minimum (-1, 0
			// or 1) is the same in every unit.
			if b.check == nil && !b.fixed {
				b.check, b.valid = s.check, s.valid
			}
			if s.inert {
				b.inert, b.Why = true, s.Why
			}
		}
	}
	for _, s := range groupSettings {
		for _, y := range s.synonyms {
			must(brokerByName[y.name] != nil, y.name)
		}
	}
	for _, table := range [][]*Setting{topicSettings, brokerSettings, groupSettings, clientMetricsSettings} {
		slices.SortFunc(table, func(a, b *Setting) int { return strings.Compare(a.Name, b.Name) })
	}
	for _, s := range slices.Concat(topicSettings, brokerSettings, groupSettings, clientMetricsSettings) {
		must(s.Null || s.Check(s.Default) == nil || s.Default == "", s.Name)
	}
}

func index(table []*Setting, byName map[string]*Setting) {
	for _, s := range table {
		must(byName[s.Name] == nil, s.Name)
		byName[s.Name] = s
	}
}

// validateEach checks each of a resource's settings by itself. The error is an *Error.
func validateEach(scope Scope, set map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		s := Lookup(scope, name)
		if s == nil {
			return unknown(scope, name)
		}
		if err := s.Check(set[name]); err != nil {
			return err
		}
	}
	return nil
}

func must(ok bool, name string) {
	if !ok {
		panic("config: table is wrong at " + name)
	}
}

// Settings returns the settings of a scope, sorted by name. The caller must not modify them.
func Settings(scope Scope) []*Setting {
	switch scope {
	case ScopeTopic:
		return topicSettings
	case ScopeBroker:
		return brokerSettings
	case ScopeGroup:
		return groupSettings
	case ScopeClientMetrics:
		return clientMetricsSettings
	}
	return nil
}

// Lookup finds a setting, or nil.
func Lookup(scope Scope, name string) *Setting {
	switch scope {
	case ScopeTopic:
		return topicByName[name]
	case ScopeBroker:
		return brokerSetting(name)
	case ScopeGroup:
		return groupByName[name]
	case ScopeClientMetrics:
		return clientByName[name]
	}
	return nil
}

// listenerPrefix starts the name of a per-listener setting: listener.name.NAME.SETTING.
const listenerPrefix = "listener.name."

// forListener splits the name of a per-listener setting, and returns the listener in lower case. ok is false for other
// names.
func forListener(name string) (listener, setting string, ok bool) {
	rest, ok := strings.CutPrefix(strings.ToLower(name), listenerPrefix)
	if !ok {
		return "", "", false
	}
	listener, setting, ok = strings.Cut(rest, ".")
	return listener, setting, ok && listener != ""
}

// brokerSetting returns the named broker setting, or nil. For a per-listener setting it returns a renamed copy of the
// general setting.
func brokerSetting(name string) *Setting {
	if s := brokerByName[name]; s != nil {
		return s
	}
	listener, setting, ok := forListener(name)
	if !ok || name != strings.ToLower(name) {
		return nil
	}
	mechanism, bare := forMechanism(setting)
	s := brokerByName[bare]
	if s == nil || !s.allowedFor(mechanism) {
		return nil
	}
	own := *s
	own.Name, own.Null, own.Default = listenerPrefix+listener+"."+setting, true, ""
	return &own
}

// forMechanism splits the name of a listener's setting that applies to one SASL mechanism, as in listener.name.NAME.oauthbearer.SETTING. The
// mechanism is empty if the name has none.
func forMechanism(setting string) (mechanism, bare string) {
	if first, rest, _ := strings.Cut(setting, "."); slices.Contains(mechanisms, strings.ToUpper(first)) {
		return first, rest
	}
	return "", setting
}

// allowedFor reports whether the setting may be set per listener. If mechanism is not empty, it reports whether the
// setting may be set for that SASL mechanism of a listener.
func (s *Setting) allowedFor(mechanism string) bool {
	switch sasl := strings.HasPrefix(s.Name, "sasl."); {
	case mechanism == "":
		return s.prefixed || (s.unused && (sasl || strings.HasPrefix(s.Name, "ssl.")))
	case strings.HasPrefix(s.Name, "sasl.oauthbearer."):
		return mechanism == "oauthbearer"
	default:
		return s.Name == "connections.max.reauth.ms" || (s.unused && sasl)
	}
}

// Known returns an error if the scope has no setting of that name.
func Known(scope Scope, name string) error {
	if Lookup(scope, name) == nil {
		return unknown(scope, name)
	}
	return nil
}

// unknown is the error for a name that is not in the table, with the name that was probably meant.
func unknown(scope Scope, name string) *Error {
	kind := map[Scope]string{ScopeTopic: "topic", ScopeBroker: "broker", ScopeGroup: "group", ScopeClientMetrics: "client metrics"}[scope]
	if len(name) > 200 {
		name = name[:200] + "..."
	}
	msg := fmt.Sprintf("Unknown %s config name: %s", kind, name)
	if near := nearest(scope, name); near != "" {
		msg += " (did you mean " + near + "?)"
	}
	return &Error{Name: name, Scope: scope, Unknown: true, Msg: msg}
}

// nearest returns the closest setting name if name is probably a typo of it. It never suggests an unused setting.
func nearest(scope Scope, name string) string {
	if listener, setting, ok := forListener(name); ok && scope == ScopeBroker {
		if near := nearest(scope, setting); near != "" && brokerByName[near].prefixed {
			return listenerPrefix + listener + "." + near
		}
		return ""
	}
	best, least := "", 1+len(name)/3
	for _, s := range Settings(scope) {
		if s.unused {
			continue
		}
		d := editdist.Distance(name, s.Name)
		for _, prefix := range []string{"log.", "balsa."} {
			if short, ok := strings.CutPrefix(s.Name, prefix); ok {
				d = min(d, 1+editdist.Distance(name, short))
			}
		}
		if d < least {
			best, least = s.Name, d
		}
	}
	return best
}

// values maps setting names to their resolved and validated values. A setting that is absent is null.
type values map[string]string

func (v values) bool(name string) bool { return v[name] == "true" }

// float panics if the value is not a number, which is a bug because all values are validated first.
func (v values) float(name string) float64 {
	f, err := strconv.ParseFloat(v[name], 64)
	must(err == nil, name)
	return f
}

// long panics if the value is not a number, which is a bug because all values are validated first.
func (v values) long(name string) int64 {
	n, err := strconv.ParseInt(v[name], 10, 64)
	must(err == nil, name)
	return n
}
