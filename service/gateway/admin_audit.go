package gateway

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file formats the lines of the audit log.

const (
	// A line ends after namesInLine resources, or after the resource with which it reaches bytesInLine.
	namesInLine = 50
	bytesInLine = 4 << 10
	// detailsInLine bounds the partitions or settings that follow the name of a resource.
	detailsInLine = 100
)

// subject is a resource that was changed, with the settings or partitions concerned.
type subject struct {
	name    string
	details []string
}

// auditLines lists resources after the words in did. It repeats a name for every detailsInLine of its details.
func auditLines(did string, subjects []subject) (lines []string) {
	var names []string
	size := 0
	flush := func() {
		lines = append(lines, did+" "+strings.Join(names, ", "))
		names = nil
		size = 0
	}
	add := func(name string) {
		names = append(names, name)
		size += len(name)
		if len(names) == namesInLine || size >= bytesInLine {
			flush()
		}
	}

	for _, s := range subjects {
		name := strings.TrimSpace(fmt.Sprintf("%.700s", s.name))
		if len(s.details) == 0 {
			add(name)
		}
		for some := range slices.Chunk(s.details, detailsInLine) {
			add(name + " (" + humanize.List(some, detailsInLine) + ")")
		}
	}
	if len(names) > 0 {
		flush()
	}
	return lines
}

// listed returns an audit step that lists the subject of each entry.
func listed[T any](did string, describe func(T) subject) func([]T) []string {
	return func(done []T) []string { return auditLines(did, mapped(done, describe)) }
}

// listedByName is like listed, but joins the details of consecutive entries that have the same name. A detail may be
// empty.
func listedByName[T any](did string, describe func(T) (name, detail string)) func([]T) []string {
	return func(done []T) []string {
		var subjects []subject
		for _, entry := range done {
			name, detail := describe(entry)
			if len(subjects) == 0 || subjects[len(subjects)-1].name != name {
				subjects = append(subjects, subject{name: name})
			}
			if detail != "" {
				last := &subjects[len(subjects)-1]
				last.details = append(last.details, detail)
			}
		}
		return auditLines(did, subjects)
	}
}

var auditScopes = map[kmsg.ConfigResourceType]config.Scope{
	kmsg.ConfigResourceTypeTopic:         config.ScopeTopic,
	kmsg.ConfigResourceTypeBroker:        config.ScopeBroker,
	kmsg.ConfigResourceTypeGroupConfig:   config.ScopeGroup,
	kmsg.ConfigResourceTypeClientMetrics: config.ScopeClientMetrics,
}

// settingText describes the change of a setting. It hides the values that may be secret: those of passwords and of
// unknown settings, and URLs, which can contain credentials.
func settingText(kind kmsg.ConfigResourceType, e admin.SettingEdit) string {
	sign := "="
	switch {
	case e.Value == nil || e.Op == kmsg.IncrementalAlterConfigOpDelete:
		return fmt.Sprintf("unset %.200s", e.Name)
	case e.Op == kmsg.IncrementalAlterConfigOpAppend:
		sign = "+="
	case e.Op == kmsg.IncrementalAlterConfigOpSubtract:
		sign = "-="
	}

	setting, shown := config.Lookup(auditScopes[kind], e.Name), fmt.Sprintf("%.200s", *e.Value)
	public := kind == kmsg.ConfigResourceTypeBrokerLogger || (setting != nil && !setting.Sensitive)
	if !public || strings.Contains(*e.Value, "://") {
		shown = "[hidden]"
	} else if len(shown) < len(*e.Value) {
		shown += "..."
	}
	return fmt.Sprintf("%.200s%s%s", e.Name, sign, shown)
}
