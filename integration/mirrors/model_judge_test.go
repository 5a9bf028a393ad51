//go:build integration

package mirrors

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// claim is the success of a command in TestModelOfAMirror.
type claim struct {
	command string
	output  string
	covers  func(fact) bool // selects the facts that the command speaks about; nil selects all
}

var (
	// warning matches the kind and the subject of a warning, in a sentence or in a table. It leaves out the reason,
	// which may mention things that are in order.
	warning = regexp.MustCompile(`(?m)^(?:Not copied: )?([a-z-]+) (.+?)(?:: |  )`)
	// incomplete matches the topics that a failover does not vouch for.
	incomplete = regexp.MustCompile(`Older records may also be missing in .*`)
)

// names reports whether the command has warned of a fact.
func (c claim) names(f fact) bool {
	isACL := strings.HasPrefix(f.aspect, aspectACL)
	warnsOf := func(kind, subject string) bool {
		name, about := strings.Contains(subject, f.name), f.about != "" && strings.Contains(subject, f.about)
		switch kind {
		case "acl":
			return isACL && name && about
		case "messages":
			return name && f.aspect == aspectMessages
		case "topic", "new-topic", "records": // These include the offsets in the topic.
			return !isACL && (name || about)
		}
		return !isACL && name
	}
	return warnsOf("records", incomplete.FindString(c.output)) ||
		slices.ContainsFunc(warning.FindAllStringSubmatch(c.output, -1), func(match []string) bool {
			return warnsOf(match[1], match[2])
		})
}

// judge compares the standby with what it should have, and fails for each difference that the command has not named.
func (m *model) judge(c claim, want view) {
	m.Helper()
	got := m.standby.look()
	var unnamed []string
	for _, f := range want.differences(got) {
		known, settled := m.settled[f]
		switch {
		case c.covers != nil && !c.covers(f), settled && known == want[f]:
		case c.names(f) && m.moved[f] == "":
			m.Saw(sawNamed)
		default:
			unnamed = append(unnamed, fmt.Sprintf("%s, %s: %q in %s, but %q in %s",
				f.name, strings.TrimSpace(f.aspect+" "+f.about), want[f], m.primary.name, got[f], m.standby.name))
		}
	}
	if len(unnamed) > 0 {
		m.Fatalf("%s has succeeded without naming these differences:\n%s", c.command, strings.Join(unnamed, "\n"))
	}
	m.Saw(c.command)
}

// coveredByVerify selects the topics and their records. The command counts the records that it has not compared.
func coveredByVerify(output string) func(fact) bool {
	skipped := strings.Contains(output, "offsets that were not compared")
	return func(f fact) bool {
		return f.aspect == aspectPartitions || (strings.HasPrefix(f.aspect, aspectRecords) && !skipped)
	}
}

var failoverTime = regexp.MustCompile(`after (\d\S+Z)`)

// coveredByFailover selects the facts that have not changed since the time that the command names.
func (m *model) coveredByFailover(output string) func(fact) bool {
	if strings.Contains(output, "has not completed a copy") {
		return func(fact) bool { return false }
	}
	match := failoverTime.FindStringSubmatch(output)
	if match == nil {
		m.Fatalf("the failover names no time: %s", output)
	}
	complete, err := time.Parse(time.RFC3339, match[1])
	testkit.Must(m.T, err)
	return func(f fact) bool { return m.changed[f.name].Before(complete) && m.changed[f.about].Before(complete) }
}
