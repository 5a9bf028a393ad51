//go:build integration

package world

import (
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the checks that hold after every action. Their expectations come from what the test has written,
// revoked and asked to delete.

// check reads a cluster, and compares its records with what it must have. The standby's records only have to be
// readable, because its mirror may be behind.
func (m *model) check(c *cluster) state {
	m.Helper()
	got := c.look()
	read := got.topics.clone()
	if c != m.standby {
		names, wanted := slices.Sorted(maps.Keys(read)), slices.Sorted(maps.Keys(c.topics))
		if !slices.Equal(names, wanted) {
			m.Fatalf("%s has the topics %v, want %v", c.name, names, wanted)
		}
		for name, want := range c.topics {
			logs := read[name].logs
			if !slices.EqualFunc(logs, want.logs, log.equal) {
				m.Fatalf("%s has other records in %s:\n got %+v\nwant %+v", c.name, name, logs, want.logs)
			}
			for p := range logs {
				logs[p].closed = max(logs[p].closed, want.logs[p].closed)
			}
		}
	}
	c.topics = read
	return got
}

// checkAfterRestart is check with an empty cache, which could otherwise hide that an object was deleted.
func (m *model) checkAfterRestart(c *cluster) {
	c.restart()
	m.check(c)
}

// audit fails if a record has disappeared from the primary and the standby, or if a revoked permission has returned.
func (m *model) audit() {
	m.Helper()
	for f, value := range m.check(m.primary).facts {
		if m.revoked[permission{f, value}] {
			m.Fatalf("a revoked permission has returned to %s: %v", m.primary.name, f)
		}
	}
	if m.standby.running() {
		m.check(m.standby)
	}
	for e := range m.owed {
		if !m.primary.topics.has(e) && !m.standby.topics.has(e) {
			m.Fatalf("an acknowledged record has disappeared from %s and %s: %+v", m.primary.name, m.standby.name, e)
		}
	}
}

// release notes that a user has asked to delete the matching records.
func (m *model) release(matches func(entry) bool) {
	maps.DeleteFunc(m.owed, func(e entry, _ bool) bool { return matches(e) })
}

func (m *model) releaseTopic(name string) { m.release(func(e entry) bool { return e.topic == name }) }

// giveUpCopies precedes a deletion in the standby. It releases the records of these topics that only the standby has.
func (m *model) giveUpCopies(names ...string) {
	m.Helper()
	m.audit()
	m.release(func(e entry) bool { return slices.Contains(names, e.topic) && !m.primary.topics.has(e) })
}

func (m *model) giveUpAllCopies() {
	m.Helper()
	m.audit()
	m.release(func(e entry) bool { return !m.primary.topics.has(e) })
}

// permission is a password, a secret or an ACL.
type permission struct {
	fact
	value string
}

func (c *cluster) permissions() view {
	v := view{}
	c.administer(v.addAccess)
	testkit.Must(c.w.T, v.addSecrets(deadline(c.w.T), c))
	return v
}

// revoking runs a change of the primary's users or ACLs, and notes the permissions that it removes or grants again.
func (m *model) revoking(change func()) {
	before := m.primary.permissions()
	change()
	after := m.primary.permissions()
	for _, f := range before.differences(after) {
		if before[f] != "" {
			m.revoked[permission{f, before[f]}] = true
			m.Saw("a permission is revoked")
		}
		delete(m.revoked, permission{f, after[f]})
	}
}
