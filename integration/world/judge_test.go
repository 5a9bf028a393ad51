//go:build integration

package world

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// claim is the success of a command of a mirror.
type claim struct {
	command string
	output  string
	covers  func(fact) bool // selects the facts that the command speaks about; nil selects all
}

// success returns the event for a command whose success has been judged.
func success(command string) string { return "mirror " + command + " succeeds" }

func (c claim) isReversal() bool { return strings.HasPrefix(c.command, "reverse") }
func (c claim) isPlanned() bool  { return c.isReversal() || strings.HasPrefix(c.command, "promote") }

// isForced reports whether the operator has accepted the losses of which the command warns.
func (c claim) isForced() bool {
	return c.command == "failover" || strings.HasSuffix(c.command, "--force")
}

var (
	// warning matches the kind and the subject of a warning, in a sentence or in a table. It leaves out the reason,
	// which may mention things that are in order.
	warning = regexp.MustCompile(`(?m)^(?:Not copied: )?([a-z-]+) (.+?)(?:: |  )`)
	// incomplete matches the topics that a failover does not vouch for.
	incomplete = regexp.MustCompile(`Older records may also be missing in .*`)
	// olderRecords matches the note about a copy that starts earlier. It excuses no other difference in the topic.
	olderRecords = regexp.MustCompile(`.*keeps older records.*`)
)

// names reports whether the command has warned of a fact.
func (c claim) names(f fact) bool {
	warnsOf := func(kind, subject string) bool {
		name, about := strings.Contains(subject, f.name), f.about != "" && strings.Contains(subject, f.about)
		if f.isACL() {
			return name && about
		}
		if strings.HasPrefix(subject, "secret of") || strings.HasPrefix(subject, `"secret of`) {
			return name && f.aspect == aspectSecret
		}
		switch kind {
		case "acl":
			return false
		case "secret":
			return name && f.aspect == aspectSecret
		case "messages":
			return name && f.aspect == aspectMessages
		case "topic", "new-topic", "records": // These include the offsets in the topic.
			return name || about
		}
		return name
	}
	output := olderRecords.ReplaceAllString(c.output, "")
	return warnsOf("records", incomplete.FindString(c.output)) ||
		slices.ContainsFunc(warning.FindAllStringSubmatch(output, -1), func(match []string) bool {
			return warnsOf(match[1], match[2])
		})
}

// judge compares the standby with what it should have, and fails for each difference that the command has not named.
func (m *model) judge(c claim, want state) {
	m.Helper()
	got := m.check(m.standby)
	var unnamed []string
	for _, f := range want.facts.differences(got.facts) {
		known, settled := m.settled[f]
		switch {
		case c.covers != nil && !c.covers(f):
		case f.permits() && got.facts[f] != "" && c.isPlanned() && !c.isForced():
			m.Fatalf("%s has made a primary of a cluster that permits more: %v is %q", c.command, f, got.facts[f])
		case settled && known == want.facts[f], m.isIntended(c, f, want, got):
		case m.revoked[permission{f, got.facts[f]}] && c.isPlanned() && !c.isForced():
			m.Fatalf("%s has brought back a revoked permission: %v", c.command, f)
		case f.isRecord() && got.facts[f] == "" && c.isPlanned() && !c.isForced():
			m.Fatalf("%s has left a record behind without --force: %v", c.command, f)
		case c.names(f) && m.moved[f] == "":
			m.Saw(sawNamed)
		default:
			unnamed = append(unnamed, fmt.Sprintf("%v: %q in %s, but %q in %s",
				f, want.facts[f], m.primary.name, got.facts[f], m.standby.name))
		}
	}
	if len(unnamed) > 0 {
		m.Fatalf("%s has succeeded without naming these differences:\n%s", c.command, strings.Join(unnamed, "\n"))
	}
	m.judgeHolds(c, got)
	m.Saw(success(c.command))
}

// isIntended reports whether a difference follows from what the operator has done in the standby.
func (m *model) isIntended(c claim, f fact, want, got state) bool {
	source, copied := want.topics[f.name], got.topics[f.name]
	isLocal := func(name string) bool { return f.concerns(name) && !want.topics[name].exists() }
	shorter := slices.Contains(m.shorter, f.name)
	longer := slices.Contains(m.longer, f.name)
	expires := copied.overdue() && !copied.held() && (c.isPlanned() || c.isForced()) // see judgeHolds
	switch {
	case f.isACL():
		return false
	case slices.ContainsFunc(m.local, isLocal):
		return true
	case slices.Contains(m.drilled, f.name): // Except in a reversal, consumers may move before their producers.
		return !c.isReversal() || want.facts[f] == ""
	case !source.exists() || !copied.exists():
		return false
	case f.aspect == retention:
		return m.ownRetention
	case f.aspect == aspectStart:
		return shorter || longer || expires
	case isBeforeStart(f, copied):
		return expires || (shorter && !c.isPlanned())
	}
	return longer && isBeforeStart(f, source)
}

// isBeforeStart reports whether a fact is about a record that a topic has deleted.
func isBeforeStart(f fact, t topic) bool {
	var partition, offset int64
	_, err := fmt.Sscanf(f.aspect, aspectRecords+" %d:%d", &partition, &offset)
	return err == nil && partition < int64(len(t.logs)) && offset < t.logs[partition].start
}

// judgeHolds releases the records that expire after a switch, if the operator has accepted that. Otherwise the former
// primary must keep them.
func (m *model) judgeHolds(c claim, got state) {
	m.holdAccepted = c.isForced() && strings.Contains(c.output, hold)
	for _, name := range got.topics.names(topic.overdue) {
		warned := strings.Contains(c.output, name) || m.holdAccepted
		recent := c.command == "failover" && !c.covers(fact{name: name})
		if c.isForced() && !got.topics[name].held() && (warned || recent) {
			m.releaseTopic(name)
		}
	}
}

// coveredByVerify selects the topics and their records. The command counts the records that it has not compared.
func coveredByVerify(output string) func(fact) bool {
	skipped := strings.Contains(output, "offsets that were not compared")
	return func(f fact) bool {
		return f.aspect == aspectPartitions || (f.isRecord() && !skipped)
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
