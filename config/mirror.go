package config

import (
	"fmt"
	"maps"
	"math"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/pattern"
)

// The settings of a mirror.
const (
	MirrorBootstrap         = "bootstrap.servers"
	MirrorTopicsInclude     = "mirror.topics.include"
	MirrorTopicsExclude     = "mirror.topics.exclude"
	MirrorGroupsInclude     = "mirror.groups.include"
	MirrorGroupsExclude     = "mirror.groups.exclude"
	MirrorACLInclude        = "mirror.acl.include"
	MirrorDefinitions       = "mirror.definitions.enable"
	MirrorPropertiesExclude = "mirror.topic.properties.exclude"
	MirrorRefresh           = "mirror.metadata.refresh.interval.ms"
	MirrorThrottledRate     = "mirror.replication.throttled.rate"
	MirrorFactor            = "mirror.replication.factor"
	MirrorAccepted          = "mirror.accepted"
	MirrorTiering           = "mirror.tiered.storage.enable"
)

// MirrorName is the read-only topic setting that names the mirror of a topic until the topic is promoted.
const MirrorName = "mirror.name"

// MirrorEntry describes the setting MirrorName. It is derived from the metadata, and is no override.
func MirrorEntry(mirror string) Entry {
	return Entry{
		Name: MirrorName, Value: mirror, Type: String, Source: SourceTopic, ReadOnly: true,
		Doc: "The mirror that copies the topic. Clients cannot write to the topic until it is promoted.",
	}
}

// MirrorDir is the directory of the files with the mirrors' credentials. It is empty if there is none.
func (b *Broker) MirrorDir() string { return b.v["balsa.mirror.dir"] }

// MirrorSettings lists the settings of a mirror, for the documentation.
func MirrorSettings() []*Setting { return slices.Clone(mirrorSettings) }

func mirrorRow(name string, t Type, def, doc string) Setting {
	return Setting{Name: name, Type: t, Mode: Dynamic, Default: def, Doc: doc}
}

// mirrorSettings are stored in the metadata, so none of them is a secret or the path of a file (rule M14).
var mirrorSettings = []*Setting{
	mirrorRow(MirrorBootstrap, List, "", "The addresses of some brokers of the source.").
		with(checkSourceAddress, "HOST:PORT"),
	mirrorRow("security.protocol", String, "PLAINTEXT",
		"Whether connections to the source are encrypted. Authentication needs a file; see balsa.mirror.dir.").
		with(oneOf("PLAINTEXT", "SSL")),
	mirrorRow("ssl.truststore.certificates", String, "",
		"The CA certificates of the source, as PEM text. If it is empty, the system's CAs apply.").any(),
	mirrorRow("ssl.endpoint.identification.algorithm", String, "https",
		"If it is empty, the host names in the source's certificates are not verified.").with(oneOf("https", "")),
	mirrorRow(MirrorTopicsInclude, String, ".*", "The topics to copy.").with(checkPatterns, patternsText),
	mirrorRow(MirrorTopicsExclude, String, "__.*", "The topics not to copy. Internal topics are never copied.").
		with(checkPatterns, patternsText),
	mirrorRow(MirrorGroupsInclude, String, ".*", "The groups whose offsets are copied.").
		with(checkPatterns, patternsText),
	mirrorRow(MirrorGroupsExclude, String, "", "The groups whose offsets are not copied.").
		with(checkPatterns, patternsText),
	mirrorRow(MirrorACLInclude, String, ".*",
		"The ACLs to copy, by the name of their resource or by their principal, such as `User:billing`.").
		with(checkPatterns, patternsText),
	mirrorRow(MirrorDefinitions, Boolean, "true",
		"Whether the users, quotas, virtual hosts, exchanges, bindings and policies of a Balsa source are copied.").any(),
	mirrorRow(MirrorPropertiesExclude, String,
		`.*\.replication\.throttled\.replicas,min\.insync\.replicas,unclean\.leader\.election\.enable`,
		"The topic settings that are not copied, and can be set in this cluster instead.").
		with(checkPatterns, patternsText),
	mirrorRow(MirrorTiering, Boolean, "false",
		"Whether the copies of tiered topics are tiered too, with the source's local retention.").any(),
	mirrorRow(MirrorRefresh, Long, "5000", "The pause between the rounds that copy topics, settings, ACLs and offsets.").
		with(between(100, 3_600_000)),
	mirrorRow(MirrorThrottledRate, Long, maxLong, "The bytes per second that each broker fetches for the mirror.").
		with(atLeast(1)),
	mirrorRow(MirrorFactor, Short, "-1", "The replication factor of new copies. -1 selects this cluster's default.").
		with(replicationFactor()),
	mirrorRow(MirrorVHost, String, defaultVHost, "The virtual host that receives the copies.").
		with(checkMirrorVHost, "a name"),
	mirrorRow(MirrorSourceVHost, String, defaultVHost, "The virtual host of a Balsa source that is copied.").
		with(checkMirrorVHost, "a name"),
	mirrorRow(MirrorUserPrefix, String, "", "The prefix that the users of copied ACLs have in the virtual host.").
		with(checkUserPrefix, "a prefix"),
	mirrorRow(MirrorAccepted, String, "",
		"What the mirror may lack without failing a check or a promotion, such as `group:billing`.").
		with(checkPatterns, patternsText),
}

const patternsText = "regular expressions for whole names, separated by commas"

func checkPatterns(list string) error {
	_, err := CompilePatterns(list)
	return err
}

func checkSourceAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if n, _ := strconv.Atoi(port); err != nil || host == "" || n < 1 || n > math.MaxUint16 {
		return fmt.Errorf("%.100q is not an address of the form HOST:PORT", address)
	}
	return nil
}

// Patterns matches whole names against a list of regular expressions. The zero value matches nothing.
type Patterns struct {
	re        *regexp.Regexp
	qualifier string // a name also matches if it does so without this prefix
}

// Match reports whether one of the expressions matches the name.
func (p Patterns) Match(name string) bool {
	if p.re == nil {
		return false
	}
	return p.re.MatchString(name) || (p.qualifier != "" && p.re.MatchString(strings.TrimPrefix(name, p.qualifier)))
}

// CompilePatterns compiles regular expressions that are separated by commas. A comma within braces or brackets belongs
// to its expression. A single asterisk matches every name.
func CompilePatterns(list string) (Patterns, error) {
	var parts []string
	depth, begin := 0, 0
	for i, c := range list + "," {
		switch {
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		case c == ',' && (depth <= 0 || i == len(list)):
			part := strings.TrimSpace(list[begin:i])
			begin = i + 1
			if part == "*" {
				part = ".*"
			}
			if _, err := pattern.Compile(part); err != nil {
				return Patterns{}, fmt.Errorf("%.100q is not a regular expression, such as orders.*: %w", part, err)
			}
			if part != "" {
				parts = append(parts, "(?:"+part+")")
			}
		}
	}
	if len(parts) == 0 {
		return Patterns{}, nil
	}
	re, err := pattern.Compile(strings.Join(parts, "|"))
	return Patterns{re: re}, err
}

// Mirror is a mirror's configuration with every default resolved, except for the connection. It is immutable.
type Mirror struct {
	Refresh           time.Duration
	ThrottledRate     int64 // bytes per second and broker; 0 if there is no limit
	ReplicationFactor int16 // -1 for the default
	Definitions       bool
	Tiering           bool

	VHost, SourceVHost string
	UserPrefix         string
	renames            bool
	qualifier          string // of VHost

	topics, notTopics, groups, notGroups, acls, notProperties, accepted Patterns
}

// Accepts reports whether the operator has accepted that the mirror lacks something; see api.MirrorNotice.ID.
func (m *Mirror) Accepts(id string) bool {
	return m.accepted.Match(id) || (m.qualifier != "" && m.accepted.Match(strings.ReplaceAll(id, m.qualifier, "")))
}

// CopiesTopic reports whether the patterns select a topic, by its stored name in this cluster.
func (m *Mirror) CopiesTopic(name string) bool {
	name, inside := m.plain(name)
	return inside && m.topics.Match(name) && !m.notTopics.Match(name)
}

// CopiesGroup reports whether the patterns select a group.
func (m *Mirror) CopiesGroup(name string) bool {
	name, inside := m.plain(name)
	return inside && m.groups.Match(name) && !m.notGroups.Match(name)
}

// CopiesGroups is false if no group can be selected.
func (m *Mirror) CopiesGroups() bool { return m.groups.re != nil }

// CopiesACL reports whether the patterns select an ACL.
func (m *Mirror) CopiesACL(resource, principal string) bool {
	return m.acls.Match(resource) || m.acls.Match(principal)
}

// CopiesACLs is false if no ACL can be selected.
func (m *Mirror) CopiesACLs() bool { return m.acls.re != nil }

// CopiesProperty reports whether a topic setting follows the source. The settings of tiered storage do not, because
// each cluster has its own store. ZeroMQ endpoints do not, because a source must not open ports here.
func (m *Mirror) CopiesProperty(name string) bool {
	tiering := strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.retention.")
	return !tiering && name != ZeroMQEndpoints && !m.notProperties.Match(name)
}

// ValidateMirror checks the settings of a mirror. Its error never quotes the value of an unknown setting, which may be
// a secret.
func ValidateMirror(settings map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		at := slices.IndexFunc(mirrorSettings, func(s *Setting) bool { return s.Name == name })
		value := settings[name]
		authenticates := strings.HasPrefix(name, "sasl.") || strings.HasPrefix(name, "ssl.")
		switch {
		case (at < 0 && authenticates) || (name == "security.protocol" && strings.HasPrefix(value, "SASL")):
			return &Error{Name: name, Msg: fmt.Sprintf("%.100s cannot be stored in the cluster's metadata. Write the "+
				"client properties, with bootstrap.servers, into the file NAME.properties in balsa.mirror.dir on every "+
				"broker, where NAME is the mirror's name", name)}
		case at < 0:
			return &Error{Name: name, Unknown: true, Msg: fmt.Sprintf("a mirror has no setting %.100q", name)}
		}
		if err := mirrorSettings[at].Check(value); err != nil {
			return err
		}
	}
	return nil
}

// ResolveMirror applies a mirror's settings to the defaults. It skips unknown and invalid settings, which another
// version may have written.
func ResolveMirror(settings map[string]string) *Mirror {
	v := values{}
	for _, s := range mirrorSettings {
		v[s.Name] = s.Default
		if value, ok := settings[s.Name]; ok && s.Check(value) == nil {
			v[s.Name] = s.canonical(value)
		}
	}
	compile := func(name string) Patterns {
		p, _ := CompilePatterns(v[name]) // the value has been checked
		return p
	}
	m := &Mirror{
		Refresh: millis(v.long(MirrorRefresh)), ReplicationFactor: int16(v.long(MirrorFactor)),
		Definitions: v[MirrorDefinitions] == "true", Tiering: v[MirrorTiering] == "true",
		topics: compile(MirrorTopicsInclude), notTopics: compile(MirrorTopicsExclude),
		groups: compile(MirrorGroupsInclude), notGroups: compile(MirrorGroupsExclude),
		acls: compile(MirrorACLInclude), notProperties: compile(MirrorPropertiesExclude),
		accepted: compile(MirrorAccepted),
		VHost:    v[MirrorVHost], SourceVHost: v[MirrorSourceVHost], UserPrefix: v[MirrorUserPrefix],
	}
	m.qualifier = Qualifier(m.VHost)
	m.renames = m.VHost != defaultVHost || m.SourceVHost != defaultVHost
	m.Definitions = m.Definitions && !m.renames // they describe a whole cluster
	if rate := v.long(MirrorThrottledRate); rate != math.MaxInt64 {
		m.ThrottledRate = rate
	}
	return m
}
