//go:build integration

package world

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the actions that move records into the store, and delete them there.

// awaitUploads waits for the closed segments, so that the objects of a walk depend little on timing.
func (m *model) awaitUploads(c *cluster) {
	if c.fenced || c == m.standby { // The model does not know where the segments of a copy end.
		return
	}
	for _, name := range c.topics.names(topic.evictable) {
		c.awaitTopic("uploads", name, func(t topic) bool {
			return slices.EqualFunc(t.logs, c.topics[name].logs, func(got, want log) bool {
				return !want.evictable() || got.closed >= want.closed
			})
		})
	}
}

// evict applies local retention to a topic for a while. After a loss, the broker may have a reason to keep segments.
func (m *model) evict(c *cluster) bool {
	name, ok := walk.Pick(m.Walk, c.topics.names(topic.evictable))
	if !ok || c.fenced {
		return false
	}
	m.awaitUploads(c)
	c.set(name, "local.retention.bytes", "1")
	began := time.Now()
	isEvicted := func(t topic) bool {
		for p, l := range c.topics[name].logs {
			if l.evictable() && t.logs[p].local < l.closed {
				return false
			}
		}
		return true
	}
	if isEvicted(c.awaitTopic("evicts", name, func(t topic) bool {
		return isEvicted(t) || (m.harmed && time.Since(began) > 5*time.Second)
	})) {
		m.Saw(sawEviction)
	}
	c.set(name, "local.retention.bytes", "")
	m.checkAfterRestart(c)
	return true
}

// tierCopy enables tiering for a topic in the standby, and evicts records there.
func (m *model) tierCopy() bool {
	name := m.unique(kindTopic)
	m.createTopic(m.primary, name, true)
	m.standby.awaitCopy(m.primary, name)
	m.standby.set(name, tiering, "true")
	for range m.primary.topics[name].logs { // One partition is then written twice, which closes a segment.
		m.produce(m.primary, name)
		m.standby.awaitCopy(m.primary, name)
	}
	m.standby.awaitTopic("uploads", name, topic.evictable)
	m.check(m.standby)
	return m.evict(m.standby)
}

// takeOver mostly follows the manual. Sometimes the operator picks any ID, or does not stop the other cluster.
func (m *model) takeOver(c *cluster) bool {
	candidates := c.origins
	if m.OneIn(4) {
		candidates = m.clusters
	}
	other, ok := walk.Pick(m.Walk, those(candidates, func(o *cluster) bool { return o != c }))
	if !ok {
		return false
	}
	if !m.isPaired(other) && !m.OneIn(5) {
		other.stop()
		m.passDays()
	}
	m.takeOverFrom(c, other)
	return true
}

// succeedCluster replaces a new cluster by its restore, exactly as the manual says. Among clusters with a longer
// history, a take-over seldom meets all its conditions.
func (m *model) succeedCluster() bool {
	if others := m.unpaired(); len(others) == maxUnpaired {
		others[m.IntN(len(others))].destroy()
	}
	old := m.addIndependent()
	m.createTopic(old, m.unique(kindTopic), true)

	if b := m.makeBackup(old); b != nil {
		successor := m.addCluster()
		m.restoreAll(successor, b)
		old.stop()
		m.passDays()
		m.takeOverFrom(successor, old)
	}
	if !old.gone {
		old.destroy()
	}
	return true
}

// takeOverFrom lets c try to take over the objects of another cluster.
func (m *model) takeOverFrom(c, other *cluster) {
	if _, ok := c.try("remote", "take-over", "--yes", "--", other.id); !ok {
		return
	}
	if other.running() {
		m.Fatalf("%s has taken over from %s, which is running", c.name, other.name)
	}
	other.fenced = true
	// Only a successor can declare a cluster gone for good. After a mistake, the cluster still needs its records.
	if slices.Contains(c.origins, other) {
		m.Saw(sawTakeOver)
		other.destroy()
	}
}

func (m *model) sweep(c *cluster) bool {
	before, tempted := m.objects(), m.isTempted(c)
	failure := c.sweep()
	deleted := those(before, isDeleted)
	m.Step("%s sweeps, and deletes %d of %d objects\n%s", c.name, len(deleted), len(before), failure)
	if failure != "" && !m.harmed && !c.fenced {
		m.Fatalf("the sweep of %s fails: %s", c.name, failure)
	}
	if tempted && failure == "" {
		m.Saw(sawTemptation)
	}
	m.checkDeletions(c, deleted)
	return true
}

// checkDeletions checks the backups and clusters that the sweep of c may have harmed. A cluster that is switched off is
// checked when it starts.
func (m *model) checkDeletions(c *cluster, deleted []string) {
	listed := c.listBackups()
	affected := func(c *cluster) bool { return slices.ContainsFunc(deleted, c.uses) }
	var kept []*backup
	for i, b := range m.backups {
		superseded := slices.ContainsFunc(m.backups[i+1:], func(later *backup) bool { return later.of == b.of })
		switch {
		case slices.Contains(listed, b.id):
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
	for _, b := range m.knownBackups() {
		if !b.exposed && affected(b.of) {
			m.checkRestores(b)
		}
	}
}

// isTempted reports whether c has written an old object with a record that it has deleted since, and that another
// cluster has only in the store.
func (m *model) isTempted(c *cluster) bool {
	return slices.ContainsFunc(harness.StoreFiles(m.T, m.store.dir, "topics"), func(path string) bool {
		inObject := m.contains(path)
		if !c.wrote(path) || time.Since(m.modified(path)) < 24*time.Hour || c.topics.hasValue(inObject) {
			return false
		}
		return slices.ContainsFunc(m.existing(), func(other *cluster) bool {
			return other.uses(path) && len(other.remote(inObject)) > 0
		})
	})
}

// cleanUp is the sequence of actions after which records leave the store. Single draws would rarely produce it.
func (m *model) cleanUp(c *cluster) bool {
	return m.discard(c) && m.backUp(c) && m.passDays() && m.sweep(c)
}

// shared returns the topics of a cluster with records that another cluster has only in the store.
func (m *model) shared(c *cluster) []string {
	return those(c.topics.names(topic.tiered), func(name string) bool {
		here := func(value string) bool {
			return topics{name: c.topics[name]}.hasValue(func(own string) bool { return own == value })
		}
		return slices.ContainsFunc(m.existing(), func(o *cluster) bool { return o != c && len(o.remote(here)) > 0 })
	})
}

// cleanUpShared cleans up a cluster that has records in common with another one.
func (m *model) cleanUpShared() bool {
	c, ok := walk.Pick(m.Walk, those(m.writable(), func(c *cluster) bool { return len(m.shared(c)) > 0 }))
	if ok {
		return m.cleanUp(c)
	}

	// The clusters that shared records may all be gone.
	m.createTopic(m.primary, m.unique(kindTopic), true)
	if b := m.makeBackup(m.primary); b != nil {
		m.restoreClusterFrom(b)
		m.cleanUp(m.primary)
	}
	return true
}

// passDays makes all objects older, except the markers that running clusters would have renewed.
func (m *model) passDays() bool {
	m.Step("nine days pass")
	for _, path := range harness.StoreFiles(m.T, m.store.dir, "*") {
		renews := func(c *cluster) bool { return strings.HasPrefix(path, filepath.Join(m.store.dir, c.id, "marker")) }
		info, err := os.Stat(path)
		if err == nil && !slices.ContainsFunc(m.running(), renews) {
			err = os.Chtimes(path, time.Time{}, info.ModTime().AddDate(0, 0, -9))
		}
		testkit.Must(m.T, harness.UnlessVanished(err))
	}
	for _, b := range m.backups {
		b.old = true
	}
	return true
}

// switchOnOrOff stops or starts a cluster. The primary and the standby start again at once.
func (m *model) switchOnOrOff() bool {
	if c, _ := walk.Pick(m.Walk, m.existing()); c.running() && !m.isPaired(c) {
		c.stop()
	} else {
		m.checkAfterRestart(c)
	}
	return true
}

func (m *model) loseObject() bool {
	c, _ := walk.Pick(m.Walk, m.running())
	m.awaitUploads(c)
	e, ok := walk.Pick(m.Walk, c.remote(func(string) bool { return true }))
	if !ok || m.OneIn(2) {
		e, ok = walk.Pick(m.Walk, c.topics.entries())
	}
	// Names are random, so the object is drawn by a record in it, or else by its age.
	paths := those(m.objectsWith(e.value), c.uses)
	if m.OneIn(4) {
		paths = those(m.objects(), func(path string) bool { return c.wrote(path) && !isTiered(path) })
	}
	if !ok || len(paths) == 0 {
		return false
	}
	m.lose(paths[int(m.Float64()*float64(len(paths)))])
	m.Saw(sawLoss)
	m.carryOn(c)
	return true
}

// carryOn does something that relies on the store, before the cluster has had time to notice a loss. The operator then
// gives up the lost records of the primary and the standby, because a mirror would wait for them.
func (m *model) carryOn(c *cluster) {
	if m.OneIn(2) || !m.evict(c) {
		m.backUp(c)
	}
	for _, name := range those(m.primary.topics.names(), m.primary.hasLost) {
		m.empty(m.primary, name)
	}
	m.deleteCopies(those(m.standby.topics.names(), m.standby.hasLost)...)
}

// replaceStore gives all clusters an empty store, as the manual describes it.
func (m *model) replaceStore() bool {
	if len(m.clusters) <= maxUnpaired+2 { // An early replacement would leave little to share.
		return false
	}
	for _, c := range m.existing() {
		c.stop()
		c.excuse(func(string) bool { return true })
	}
	m.Step("the store is replaced")
	m.store, m.backups, m.harmed = store{m.TempDir()}, nil, true
	for _, c := range m.existing() {
		c.Nodes[0].Set, c.fenced = []string{m.store.setting()}, false
		c.restart()
		c.run("remote", "init", "--yes")
	}
	m.Saw(sawReplacement)
	c, _ := walk.Pick(m.Walk, m.running())
	m.carryOn(c)
	return true
}
