//go:build integration

package objectstore

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the oracle of TestModelOfASharedStore. Records are unique and not compressed, so the oracle finds them
// in objects without knowing any format.

// checkRecords reads all records of a cluster that the test has not destroyed.
func (m *model) checkRecords(c *member) {
	for _, name := range c.topicNames() {
		want := c.topics[name]
		start, end := c.offset(name, earliest), c.offset(name, latest)
		if start != want.start || end != len(want.values) {
			m.Fatalf("%s has the offsets %d to %d of %s, want %d to %d",
				c.name, start, end, name, want.start, len(want.values))
		}
		for offset := start; offset < end; offset++ {
			if c.lost[position{name, offset}] {
				continue
			}
			if got, err := c.read(name, offset); got != want.values[offset] {
				m.Fatalf("%s has lost %s at offset %d of %s: got %q, %v",
					c.name, want.values[offset], offset, name, got, err)
			}
		}
		want.local = c.offset(name, earliestLocal)
		c.topics[name] = want
	}
}

// checkAfterRestart is checkRecords with an empty cache, which could otherwise hide that an object was deleted.
func (m *model) checkAfterRestart(c *member) {
	c.restart()
	m.checkRecords(c)
}

// restore restores topics from a backup, and compares them. It returns false after a justified refusal.
func (m *model) restore(c *member, b *backup, topics map[string]content, flags ...string) bool {
	out, ok := c.try(append([]string{"backup", "restore", b.id, "--cluster=" + b.of.id, "--wait"}, flags...)...)
	if !ok && !b.exposed {
		m.Fatalf("the complete backup %s of %s cannot be restored: %s", b.id, b.of.name, out)
	}
	if !ok {
		return false
	}
	maps.Copy(c.topics, topics)
	c.origins = slices.Concat(c.origins, b.of.origins, []*member{b.of})
	listed, err := c.admin().ListTopics(deadline(m.T))
	testkit.Must(m.T, err)
	if !slices.Equal(listed.Names(), c.topicNames()) {
		m.Fatalf("%s has the topics %v, want %v", c.name, listed.Names(), c.topicNames())
	}
	m.checkRecords(c)
	return true
}

// checkRestores restores a backup from a copy of the store. In the store itself, the trial would protect the objects.
func (m *model) checkRestores(b *backup) {
	copied := directoryStore(m.T)
	for _, path := range m.store.files(m.T, "*") {
		to := filepath.Join(copied.dir, strings.TrimPrefix(path, m.store.dir))
		testkit.Must(m.T, os.MkdirAll(filepath.Dir(to), 0o755))
		testkit.Must(m.T, unlessVanished(os.Link(path, to)))
	}
	trial := m.startMember("a trial cluster", copied)
	m.restore(trial, b, b.topics)
	trial.destroy()
}

// checkDeletions checks the backups and clusters that the sweep of c may have harmed. A cluster that is switched off is
// checked when it starts.
func (m *model) checkDeletions(c *member, deleted []string) {
	list, err := c.api().Backups(deadline(m.T), "")
	testkit.Must(m.T, err)
	affected := func(c *member) bool {
		return slices.ContainsFunc(deleted, func(path string) bool {
			inherited := slices.ContainsFunc(c.origins, func(origin *member) bool { return origin.wrote(path) })
			return inherited || c.wrote(path)
		})
	}
	var kept []*backup
	for i, b := range m.backups {
		superseded := slices.ContainsFunc(m.backups[i+1:], func(later *backup) bool { return later.of == b.of })
		switch {
		case slices.ContainsFunc(list.Backups, func(listed api.Backup) bool { return listed.ID == b.id }):
			kept = append(kept, b)
		case b.old && (superseded || (b.of.fenced && b.of.gone)):
			m.Saw(sawExpiry)
		case !b.exposed:
			m.Fatalf("%s has deleted the backup %s, which %s needs", c.name, b.id, b.of.name)
		}
	}
	m.backups = kept
	if slices.ContainsFunc(deleted, isTiered) {
		m.Saw(sawDeletion)
		for _, other := range those(m.running(), affected) {
			m.checkAfterRestart(other)
		}
	}
	for _, b := range m.backups {
		if !b.exposed && affected(b.of) {
			m.checkRestores(b)
		}
	}
}

// isTempted reports whether c has written an old object with a record that it has deleted since, and that another
// cluster has only in the store.
func (m *model) isTempted(c *member) bool {
	return slices.ContainsFunc(m.store.files(m.T, "topics"), func(path string) bool {
		inObject := m.contains(path)
		if !c.wrote(path) || time.Since(m.modified(path)) < 24*time.Hour || hasRecord(c.topics, inObject) {
			return false
		}
		return slices.ContainsFunc(m.existing(), func(other *member) bool { return len(other.remote(inObject)) > 0 })
	})
}

// lose deletes an object, and notes what may be missing from now on.
func (m *model) lose(path string) {
	m.Step("the store loses %s", strings.TrimPrefix(path, m.store.dir))
	inObject := m.contains(path)
	for _, b := range m.backups {
		if isTiered(path) {
			b.exposed = b.exposed || hasRecord(b.topics, inObject)
		} else {
			b.exposed = b.exposed || b.of.wrote(path)
		}
	}
	if isTiered(path) {
		for _, c := range m.existing() {
			c.excuse(inObject)
		}
	}
	m.harmed = true
	testkit.Must(m.T, os.Remove(path))
}

func hasRecord(topics map[string]content, matches func(value string) bool) bool {
	for _, topic := range topics {
		if slices.ContainsFunc(topic.records(), matches) {
			return true
		}
	}
	return false
}

func isTiered(path string) bool { return strings.Contains(filepath.ToSlash(path), "/topics/") }

// objects returns the paths of the tiered objects and of those of backups, oldest first.
func (m *model) objects() []string {
	paths := slices.Concat(m.store.files(m.T, "topics"), m.store.files(m.T, "pieces"), m.store.files(m.T, "backups"))
	slices.SortStableFunc(paths, func(a, b string) int { return m.modified(a).Compare(m.modified(b)) })
	return paths
}

func (m *model) objectsWith(value string) []string {
	return those(m.objects(), func(path string) bool { return m.contains(path)(value) })
}

func (m *model) modified(path string) time.Time {
	info, err := os.Stat(path)
	testkit.Must(m.T, err)
	return info.ModTime()
}

// contains returns a function that reports whether an object has a record.
func (m *model) contains(path string) func(value string) bool {
	object, err := os.ReadFile(path)
	testkit.Must(m.T, err)
	return func(value string) bool { return bytes.Contains(object, []byte(value)) }
}
