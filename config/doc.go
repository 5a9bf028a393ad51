package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

//go:generate go test -run TestDocumentation -update .

// Markdown renders the table for docs/configuration.md.
func Markdown() []byte {
	var b bytes.Buffer
	p := func(format string, a ...any) { fmt.Fprintf(&b, format+"\n", a...) }
	p("<!-- Made from the table in config/ by `go generate ./config`. Do not edit. -->")
	p("# Configuration\n")
	p("Every setting of topics, groups and brokers, with its default. Settings have the names, types and defaults of Apache Kafka wherever Kafka has")
	p("them. Only `flush.policy` and `balsa.*` are Balsa's own.\n")
	p("A broker reads its settings from these places. A later one wins:\n")
	p("1. `--config-file balsa.yaml`, with lines like `log.retention.ms: 86400000`, or a properties file like Kafka's `server.properties`")
	p("2. the environment: `BALSA_LOG_RETENTION_MS=86400000`")
	p("3. `--set log.retention.ms=86400000`, and flags like `--node-id`")
	p("4. changes while the brokers run: `balsa config set log.retention.ms=86400000`. The column *changes* says which settings allow that\n")
	p("A `cluster-wide` setting should be the same on all brokers; a value for one broker counts on that broker only. A `read-only` setting needs a")
	p("restart. An unknown name is an error, but Kafka's settings that [have no effect here](#kafkas-settings-without-effect) are accepted.\n")
	p("`balsa config check` says whether a file is sound, and `balsa config show` prints what is in force.\n")
	p("## Where Balsa deviates from Kafka\n")
	p("| setting | Kafka | Balsa | why |")
	p("|---|---|---|---|")
	for _, scope := range []Scope{ScopeTopic, ScopeBroker} {
		for _, s := range Settings(scope) {
			switch {
			case s.Why == "" || s.unused || scope == ScopeBroker && s.inert && s.derived():
			case s.Kafka != "":
				p("| `%s` | default %s | default %s | %s |", s.Name, code(s.Kafka), s.shown(), s.Why)
			case s.fixed:
				p("| `%s` | may be set | only %s | %s |", s.Name, code(s.Default), s.Why)
			default:
				p("| `%s` | acts | accepted, described as read-only | %s |", s.Name, s.Why)
			}
		}
	}
	p("")
	p("`min.insync.replicas` adds to the majority that every write waits for, and never replaces it.\n")
	p("## Topic settings\n")
	p("Set them with `balsa topic create -c name=value`, `balsa config set name=value --topic TOPIC` or any Kafka tool. The default comes from the")
	p("broker setting in the last column. If there are several, the first one that is set counts.\n")
	p("| setting | type | default | valid | what it does | default from |")
	p("|---|---|---|---|---|---|")
	for _, s := range Settings(ScopeTopic) {
		var from []string
		for _, y := range s.synonyms {
			from = append(from, code(y.name))
		}
		p("| `%s` | %s | %s | %s | %s | %s |", s.Name, lower(s.Type), s.shown(), s.valid, s.Doc, strings.Join(from, ", "))
	}
	p("\n## Group settings\n")
	p("Set them with `balsa config set name=value --group GROUP` or any Kafka tool. The default comes from the broker setting in the last column.\n")
	p("| setting | type | default | valid | what it does | default from |")
	p("|---|---|---|---|---|---|")
	for _, s := range Settings(ScopeGroup) {
		if s.inert {
			continue
		}
		from := ""
		if len(s.synonyms) > 0 {
			from = code(s.synonyms[0].name)
		}
		p("| `%s` | %s | %s | %s | %s | %s |", s.Name, lower(s.Type), s.shown(), s.valid, s.Doc, from)
	}
	p("\nTaken without effect:")
	for _, why := range reasons(groupSettings) {
		p("- %s %s", why.text, strings.Join(why.names, ", "))
	}
	p("\n## Client metrics\n")
	p("Subscriptions to metrics of clients (KIP-714), set with `kafka-client-metrics.sh`. %s\n", noTelemetry)
	p("| setting | type | default | valid | what it does |")
	p("|---|---|---|---|---|")
	for _, s := range Settings(ScopeClientMetrics) {
		p("| `%s` | %s | %s | %s | %s |", s.Name, lower(s.Type), s.shown(), s.valid, s.Doc)
	}
	p("\n## Broker settings\n")
	p("| setting | type | default | valid | changes | what it does |")
	p("|---|---|---|---|---|---|")
	for _, s := range Settings(ScopeBroker) {
		if s.unused {
			continue
		}
		p("| `%s` | %s | %s | %s | %s | %s |", s.Name, lower(s.Type), s.shown(), s.valid, s.Mode, s.Doc)
	}
	p("\n## Kafka's settings without effect\n")
	p("A broker takes these, and DescribeConfigs says of each that it has no effect. Of those with a star only the default is taken:")
	p("another value would promise something that does not happen.\n")
	for _, why := range reasons(brokerSettings) {
		p("- %s %s", why.text, strings.Join(why.names, ", "))
	}
	return b.Bytes()
}

// reason is why some settings have no effect.
type reason struct {
	text  string
	names []string // as the page shows them
}

// reasons gathers the settings of a table that stand in no table of the page.
func reasons(table []*Setting) []reason {
	var out []reason
	for _, s := range table {
		text := s.Why
		switch {
		case s.unused:
			text = s.Doc
		case !s.inert || s.Scope != ScopeGroup:
			continue
		}
		i := slices.IndexFunc(out, func(r reason) bool { return r.text == text })
		if i < 0 {
			i, out = len(out), append(out, reason{text: text})
		}
		name := code(s.Name)
		if s.fixed {
			name += "\\*"
		}
		out[i].names = append(out[i].names, name)
	}
	return out
}

// derived says that the setting only gives topics their default; the topic's row tells the deviation.
func (s *Setting) derived() bool { return strings.HasPrefix(s.Doc, "Default of the topics'") }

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
