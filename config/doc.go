package config

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

//go:generate go test -run TestDocumentation -update .

// Markdown renders the table for docs/configuration.md.
func Markdown() []byte {
	var d page
	d.introduction()
	d.deviations()
	d.overridable("Topic", ScopeTopic,
		"Set them with `balsa topic create -c name=value`, `balsa config set name=value --topic TOPIC` or any\n"+
			"Kafka tool. The default comes from the first broker setting in the last column that is set.")
	d.overridable("Group", ScopeGroup,
		"Set them with `balsa config set name=value --group GROUP` or any Kafka tool.")
	d.bounds()
	d.broker()
	d.withoutEffect()
	return d.Bytes()
}

// page collects the Markdown of the page, one section per method.
type page struct{ bytes.Buffer }

func (d *page) line(format string, a ...any) { fmt.Fprintf(d, format+"\n", a...) }

func (d *page) introduction() {
	d.line("<!-- Made from the table in config/ by `go generate ./config`. Do not edit. -->")
	d.line("# Configuration\n")
	d.line("Names, types and defaults are those of Apache Kafka, except for the deviations below. Only `flush.policy`")
	d.line("and `balsa.*` are specific to Balsa.\n")
	d.line("A broker reads its settings from these sources. A later source overrides an earlier one:\n")
	d.line("1. `--config-file balsa.yaml`, with lines like `log.retention.ms: 86400000`, or a properties file")
	d.line("2. the environment: `BALSA_LOG_RETENTION_MS=86400000`")
	d.line("3. `--set log.retention.ms=86400000`, and flags like `--node-id`")
	d.line("4. dynamic changes at run time: `balsa config set log.retention.ms=86400000`\n")
	d.line("Unknown names are rejected, but [Kafka settings without effect](#kafkas-settings-without-effect) are")
	d.line("accepted. `balsa config check` validates a file. `balsa config show` prints the values that you have set,")
	d.line("and with `--all` also the defaults.")
}

// deviations lists the defaults that differ from Kafka's. Settings that differ in the same way share a row.
func (d *page) deviations() {
	d.line("\n## Where Balsa deviates from Kafka\n")
	d.line("| setting | Kafka's default | Balsa's default | why |")
	d.line("|---|---|---|---|")
	rows := grouped(slices.Concat(Settings(ScopeTopic), Settings(ScopeBroker)), func(s *Setting) string {
		switch {
		case s.Why == "" || s.NoEffect():
			return ""
		case s.Kafka != "":
			return fmt.Sprintf("%s | %s | %s", code(s.Kafka), s.shown(), s.Why)
		case s.Scope == ScopeBroker && Known(ScopeTopic, s.Name) == nil: // listed as a topic setting
			return ""
		}
		return fmt.Sprintf("configurable | only %s | %s", code(s.Default), s.Why)
	})
	for _, row := range rows {
		d.line("| %s | %s |", strings.Join(row.names, ", "), row.text)
	}
}

// overridable lists the settings of topics or groups, with the broker settings that supply their defaults.
func (d *page) overridable(title string, scope Scope, how string) {
	d.line("\n## %s settings\n\n%s\n", title, how)
	d.line("| setting | values | default | description | default from |")
	d.line("|---|---|---|---|---|")
	for _, s := range Settings(scope) {
		if s.inert {
			continue
		}
		var from []string
		for _, y := range s.synonyms {
			name := code(y.name)
			if y.name == s.Name {
				name = "same name"
			}
			from = append(from, name)
		}
		d.line("| `%s` | %s | %s | %s | %s |", s.Name, s.values(), s.shown(), s.Doc, strings.Join(from, ", "))
	}
}

func (d *page) broker() {
	d.line("\n## Broker settings\n")
	d.line("A setting from a column \"default from\" above is listed here only if its type, default or valid values")
	d.line("differ. The others are `cluster-wide` for topics, and `read-only` for groups.")
	d.brokerTable(ReadOnly, "Read-only", "A change needs a restart.")
	d.brokerTable(ClusterWide, "Cluster-wide",
		"These can be changed at run time, for one broker or for all, but should be the same on all brokers.")
	d.brokerTable(PerBroker, "Per-broker", "These can be changed at run time, for one broker or for all.\n"+
		"TLS settings are changed [for one broker](security.md#listeners).")
}

// brokerTable lists the broker settings that have one update mode.
func (d *page) brokerTable(mode Mode, title, how string) {
	d.line("\n### %s settings\n\n%s\n", title, how)
	d.line("| setting | values | default | description |")
	d.line("|---|---|---|---|")
	for _, s := range Settings(ScopeBroker) {
		if s.Mode == mode && !s.NoEffect() && !s.repeatsARow() && !boundDoc.MatchString(s.Doc) {
			doc := defaultFor.ReplaceAllString(s.Doc, "Default for ")
			d.line("| `%s` | %s | %s | %s |", s.Name, s.values(), s.shown(), doc)
		}
	}
}

// defaultFor matches the start of a description that the tables of topic and group settings already explain.
var defaultFor = regexp.MustCompile(`^Default for the (?:topic|group) setting `)

// boundDoc matches the description of a broker setting that limits a group setting, and captures the latter's name.
var boundDoc = regexp.MustCompile(`^The (?:largest|smallest) (\S+) that a group may set\.$`)

// bounds lists the broker settings that limit a group setting, with one row for each group setting.
func (d *page) bounds() {
	d.line("\n### Bounds of group settings\n")
	d.line("These `read-only` broker settings of type int limit the values that a group may give the setting\n" +
		"with the corresponding name.\n")
	d.line("| bounds, with their defaults | valid bounds |")
	d.line("|---|---|")
	for _, limited := range Settings(ScopeGroup) {
		// Settings are sorted by name, so the reverse order puts "min" before "max".
		var bounds []string
		valid := ""
		for _, s := range slices.Backward(Settings(ScopeBroker)) {
			if m := boundDoc.FindStringSubmatch(s.Doc); m != nil && m[1] == limited.Name {
				bounds = append(bounds, code(s.Name+"="+s.Default))
				valid = plainRanges(s.valid)
			}
		}
		if bounds != nil {
			d.line("| %s | %s |", strings.Join(bounds, ", "), valid)
		}
	}
}

// withoutEffect lists the settings that are only accepted, grouped by the reason.
func (d *page) withoutEffect() {
	d.line("\n## Kafka's settings without effect\n")
	d.line("Balsa accepts these broker, topic and group settings, and DescribeConfigs marks them as having no effect.")
	d.line("Those with an asterisk accept only their default, because Balsa lacks the feature.\n")
	all := slices.Concat(Settings(ScopeTopic), Settings(ScopeGroup), brokerSettings, Settings(ScopeClientMetrics))
	reasons := grouped(all, func(s *Setting) string {
		switch {
		case s.Scope == ScopeClientMetrics:
			return "Subscriptions to client metrics (KIP-714). " + noTelemetry
		case s.unused:
			return s.Doc
		case s.inert:
			return s.Why
		}
		return ""
	})
	for _, why := range reasons {
		d.line("- %s %s", why.text, strings.Join(why.names, ", "))
	}
}

// sharedText is a text that applies to several settings.
type sharedText struct {
	text  string
	names []string // formatted as Markdown
}

// grouped groups settings by their text, in the order of their first appearance. It omits those whose text is empty.
func grouped(table []*Setting, textOf func(*Setting) string) []sharedText {
	var out []sharedText
	for _, s := range table {
		text := textOf(s)
		if text == "" {
			continue
		}
		i := slices.IndexFunc(out, func(g sharedText) bool { return g.text == text })
		if i < 0 {
			i = len(out)
			out = append(out, sharedText{text: text})
		}
		name := code(s.Name)
		if s.fixed && s.unused {
			name += "\\*"
		}
		out[i].names = append(out[i].names, name)
	}
	return out
}

// repeatsARow reports whether a broker setting only supplies the default of a topic or group setting, whose row already
// says everything about it.
func (s *Setting) repeatsARow() bool {
	for _, row := range slices.Concat(topicSettings, groupSettings) {
		mode := ClusterWide
		if row.Scope == ScopeGroup {
			mode = ReadOnly
		}
		if slices.Contains(row.synonyms, synonym{name: s.Name}) {
			return s.Mode == mode && s.Type == row.Type && s.shown() == row.shown() && s.valid == row.valid
		}
	}
	return false
}

// values describes the type and the valid values. A string with a format or with choices needs no type.
func (s *Setting) values() string {
	valid := plainRanges(s.valid)
	switch {
	case valid == "":
		return lower(s.Type)
	case s.Type == String:
		return choices.ReplaceAllString(valid, "$1")
	case strings.HasPrefix(valid, "≥"):
		return lower(s.Type) + " " + valid
	}
	return lower(s.Type) + ", " + valid
}

// Kafka's notations for valid values.
var (
	openRange   = regexp.MustCompile(`\[(-?\d+),\.\.\.\]`)
	closedRange = regexp.MustCompile(`\[(-?\d+),\.\.\.,(\d+)\]`)
	choices     = regexp.MustCompile(`^\[([^\]]+, [^\]]+)\]`)
)

// plainRanges rewrites [1,...] as "≥ 1", and [1,...,9] as "1 to 9".
func plainRanges(valid string) string {
	return closedRange.ReplaceAllString(openRange.ReplaceAllString(valid, "≥ $1"), "$1 to $2")
}

func (s *Setting) shown() string {
	switch {
	case s.Null:
		return "not set"
	case s.Default == "":
		return "empty"
	}
	return code(s.Default)
}

func code(s string) string { return "`" + s + "`" }

func lower(t Type) string { return strings.ToLower(t.String()) }
