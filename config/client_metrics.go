package config

import (
	"errors"
	"regexp/syntax"
	"slices"
	"strings"
)

// noTelemetry explains why the settings of client metrics do nothing.
const noTelemetry = "Balsa stores subscriptions but does not collect metrics from clients."

// clientMetricsSettings are the settings of a client metrics subscription (resource type CLIENT_METRICS, KIP-714).
var clientMetricsSettings = []*Setting{
	clientMetricsRow("interval.ms", Int, "300000", "How often clients send their metrics.").with(between(100, 3_600_000)),
	clientMetricsRow("match", List, "", "Selects clients with conditions such as `client_id=REGEX`. All conditions must match.").with(clientMatch()),
	clientMetricsRow("metrics", List, "", "The prefixes of the metric names to collect, or `*` for all metrics.").any(),
}

func clientMetricsRow(name string, t Type, def, doc string) Setting {
	return Setting{Name: name, Type: t, Scope: ScopeClientMetrics, Mode: Dynamic, Default: def, Doc: doc}
}

var clientTraits = []string{"client_id", "client_instance_id", "client_software_name", "client_software_version", "client_source_address", "client_source_port"}

func clientMatch() (func(string) error, string) {
	return func(v string) error {
		trait, pattern, ok := strings.Cut(v, "=")
		if !ok || !slices.Contains(clientTraits, strings.TrimSpace(trait)) {
			return errors.New("must be NAME=REGEX with a name of " + strings.Join(clientTraits, ", "))
		}
		// Only check the syntax. The pattern is never used for matching, and compiling it could take much memory.
		_, err := syntax.Parse(strings.TrimSpace(pattern), syntax.Perl)
		return err
	}, "[" + strings.Join(clientTraits, ", ") + "]=REGEX,..."
}

// ValidateClientMetrics checks the settings of a subscription. The error is an *Error.
func ValidateClientMetrics(set map[string]string) error {
	return validateEach(ScopeClientMetrics, set)
}

// DescribeClientMetrics lists every setting of a subscription.
func DescribeClientMetrics(set map[string]string) []Entry {
	out := describe(ScopeClientMetrics, SourceClientMetrics, set, nil)
	for i := range out {
		out[i].Doc += " " + noTelemetry
	}
	return out
}
