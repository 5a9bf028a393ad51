package base

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// propertyFlag describes a client property that stands for a flag of one command.
type propertyFlag struct {
	command, names string
	pattern        string // the supported values
	flag, value    string // In value, $0 is the value of the property.
	// explicit means that the property applies only with -X. With an application's file, the command would otherwise
	// commit that application's offsets, fence its producer, or lose records unnoticed.
	explicit bool
}

var propertyFlags = []propertyFlag{
	{"produce", "acks request.required.acks", "all|-1", "acks", "$0", false},
	{"produce", "acks request.required.acks", "0|1", "acks", "$0", true},
	{"produce", "compression.type compression.codec", "none|gzip|snappy|lz4|zstd", "compression", "$0", false},
	{"produce", "partitioner", "random|(consistent|murmur2|fnv1a)(_random)?", "partitioner", "$0", false},
	{"produce", "partitioner.class", `org\.apache\..*\.RoundRobinPartitioner`, "partitioner", "round-robin", false},
	{"produce", "partitioner.class", `org\.apache\..*\.DefaultPartitioner`, "partitioner", "java", false},
	{"produce", "partitioner.ignore.keys", "true", "partitioner", "random", false},
	{"produce", "transactional.id", ".*", "transactional-id", "$0", true},
	{"produce", "transaction.timeout.ms", `\d+`, "transaction-timeout", "${0}ms", false},
	{"consume", "isolation.level", "read_committed", "read-committed", "true", false},
	{"consume", "isolation.level", "read_uncommitted", "read-committed", "false", false},
	{"consume", "group.id", ".*", "group", "$0", true},
	{"consume", "group.protocol", "classic|consumer", "group-protocol", "$0", true},
	{"consume", "auto.offset.reset", "earliest|smallest|beginning", "from", "start", true},
	{"consume", "auto.offset.reset", "latest|largest|end", "from", "end", true},
}

// ApplyProperties sets the flags that client properties stand for, and warns about the properties without effect.
// Flags override -X, which overrides the file. ConnectorOf calls it for a command's own cluster.
func (a *Connector) ApplyProperties(c *cli.Context) {
	var ignored []string
	for _, p := range slices.Backward(a.conf.Unused(c.IsSet("http"))) {
		if p.Name == "client.id" && p.Override {
			a.clientID = cmp.Or(a.clientID, p.Value)
		} else if used, hint := applyProperty(c, p.Name, p.Value, p.Override); !used {
			ignored = append(ignored, p.Name+hint)
		}
	}
	if len(ignored) > 0 {
		slices.Sort(ignored)
		Notef(c, "warning: %s ignores these client properties: %s", CommandPath(c), strings.Join(ignored, ", "))
	}
}

func applyProperty(c *cli.Context, name, value string, explicit bool) (used bool, hint string) {
	if name == "client.id" { // An application's ID would use up its quota.
		return false, " (see -X)"
	}
	name = strings.TrimPrefix(name, "topic.") // kcat's prefix for the properties of topics
	for _, p := range propertyFlags {
		// The settings of a share group decide what its members receive.
		if p.command != CommandPath(c) || c.IsSet("share-group") || !slices.Contains(strings.Fields(p.names), name) {
			continue
		}
		hint = " (see --" + p.flag + ")"
		pattern := regexp.MustCompile("^(?:" + p.pattern + ")$")
		if !pattern.MatchString(value) {
			continue
		}
		value = pattern.ReplaceAllString(value, p.value)
		if c.IsSet(p.flag) {
			return c.String(p.flag) == value, " (overridden)"
		}
		return (explicit || !p.explicit) && c.Set(p.flag, value) == nil, hint
	}
	return false, hint
}
