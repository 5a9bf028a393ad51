//go:build integration

package objectstore

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The events without which the model would prove nothing.
const (
	sawRestore      = "a cluster is restored"
	sawTopicRestore = "a topic is restored"
	sawTakeOver     = "a take-over succeeds"
	sawEviction     = "records leave a disk"
	sawDeletion     = "a sweep deletes tiered records"
	sawTemptation   = "a cluster sweeps old records that only another one needs"
	sawExpiry       = "a backup expires"
	sawLoss         = "an object is lost"
	sawReplacement  = "the store is replaced"
	sawPartial      = "a backup is not called complete"
	sawRecovery     = "a backup is complete after a loss"
)

// TestModelOfASharedStore draws the actions of an operator on up to three clusters that share a store. Its invariants:
//
//   - A backup that is called complete restores exactly what its cluster had, unless an object was lost afterwards.
//   - A restore that succeeds has brought back everything, even after a loss.
//   - A cluster serves each of its records, whatever the others do, unless the test has destroyed the only copy.
//   - Only old backups expire, and a cluster's newest complete backup only after a take-over.
//
// The expectations come from what the test has written and destroyed. It uses only commands and flags that every
// version with backups has, so BALSA_BIN may name an older binary.
func TestModelOfASharedStore(t *testing.T) {
	t.Parallel()
	required := []string{
		sawRestore, sawTopicRestore, sawTakeOver, sawEviction, sawDeletion, sawTemptation, sawExpiry, sawLoss,
		sawReplacement, sawPartial, sawRecovery,
	}
	walk.Run(t, required, func(w *walk.Walk) {
		m := &model{Walk: w, store: directoryStore(w.T)}
		for range 2 {
			c := m.addCluster()
			m.createTopic(c, true)
			m.backUp(c)
		}
		m.restoreCluster()
		w.Take(19, []walk.Action{
			{Weight: 2, Do: m.onAny(m.write)},
			{Weight: 1, Do: m.onAny(m.discard)},
			{Weight: 1, Do: m.onAny(m.evict)},
			{Weight: 1, Do: m.onAny(m.backUp)},
			{Weight: 2, Do: m.restoreCluster},
			{Weight: 1, Do: m.onAny(m.restoreTopic)},
			{Weight: 2, Do: m.onAny(m.takeOver)},
			{Weight: 1, Do: m.onAny(m.sweep)},
			{Weight: 1, Do: m.passDays},
			{Weight: 1, Do: m.onAny(m.cleanUp)},
			{Weight: 2, Do: m.cleanUpShared},
			{Weight: 1, Do: m.switchOnOrOff},
			{Weight: 2, Do: m.loseObject},
			{Weight: 1, Do: m.replaceStore},
		})
		for _, c := range m.existing() {
			m.checkAfterRestart(c)
		}
	})
}

const maxClusters = 3

// model is the state of one walk.
type model struct {
	*walk.Walk
	store    store
	binary   string    // of new clusters; empty for the one under test
	clusters []*member // including those that are gone
	backups  []*backup // the complete ones that have not expired, oldest first
	harmed   bool      // the test has destroyed an object, so backups and sweeps may fail
	serial   int       // makes names and records unique
}

// backup is a backup that was called complete.
type backup struct {
	id      string
	of      *member
	topics  map[string]content
	old     bool // days have passed since
	exposed bool // an object that it may need was lost since
}

func (m *model) unique(kind string) string {
	m.serial++
	return fmt.Sprintf("%s-%04d", kind, m.serial)
}

func those[E any](all []E, keep func(E) bool) []E {
	return slices.DeleteFunc(slices.Clone(all), func(e E) bool { return !keep(e) })
}

func (m *model) existing() []*member {
	return those(m.clusters, func(c *member) bool { return !c.gone })
}

func (m *model) running() []*member { return those(m.clusters, (*member).running) }

// onAny returns an action that draws a running cluster. There always is one.
func (m *model) onAny(do func(*member) bool) func() bool {
	return func() bool {
		c, _ := walk.Pick(m.Walk, m.running())
		return do(c)
	}
}

func (m *model) addCluster() *member {
	c := m.startMember(fmt.Sprint("cluster ", len(m.clusters)+1), m.store)
	m.Step("%s has the ID %s", c.name, c.id)
	m.clusters = append(m.clusters, c)
	return c
}

func (m *model) createTopic(c *member, tiered bool) {
	name := m.unique("topic")
	c.create(name, tiered)
	m.writeTo(c, name)
}

func (m *model) writeTo(c *member, topic string) {
	values := make([]string, 3+m.IntN(3))
	for i := range values {
		values[i] = m.unique("record")
	}
	c.produce(topic, values)
}

func (m *model) write(c *member) bool {
	if name, ok := walk.Pick(m.Walk, c.topicNames()); ok && m.OneIn(2) {
		m.writeTo(c, name)
	} else {
		m.createTopic(c, !m.OneIn(3))
	}
	return true
}

// discard deletes a topic or its records. It prefers a topic with lost records, which prevents complete backups.
func (m *model) discard(c *member) bool {
	name, ok := walk.Pick(m.Walk, those(c.topicNames(), c.hasLost))
	if !ok {
		name, ok = walk.Pick(m.Walk, c.topicNames())
	}
	if !ok {
		return false
	}
	if m.OneIn(2) {
		c.run("topic", "delete", name, "--yes")
		delete(c.topics, name)
		m.createTopic(c, true)
		return true
	}
	c.run("topic", "empty", name, "--yes")
	topic := c.topics[name]
	topic.start = len(topic.values)
	c.topics[name] = topic
	m.writeTo(c, name)
	return true
}

func (m *model) evict(c *member) bool {
	name, ok := walk.Pick(m.Walk, those(c.topicNames(), func(name string) bool { return c.topics[name].evictable() }))
	if !ok || c.fenced {
		return false
	}
	if c.evict(name, m.harmed) {
		m.Saw(sawEviction)
	}
	m.checkAfterRestart(c)
	return true
}

var completeBackup = regexp.MustCompile(`backup (\S+) is complete`)

func (m *model) backUp(c *member) bool {
	c.awaitUploads()
	out, ok := c.try("backup", "create", "--wait")
	match := completeBackup.FindStringSubmatch(out)
	if match == nil {
		if ok || (!m.harmed && !c.fenced) {
			m.Fatalf("%s makes no complete backup: %s", c.name, out)
		}
		m.Saw(sawPartial)
		return true
	}
	b := &backup{id: match[1], of: c, topics: maps.Clone(c.topics)}
	m.backups = append(m.backups, b)
	m.checkRestores(b)
	if m.harmed {
		m.Saw(sawRecovery)
	}
	return true
}

func (m *model) restoreCluster() bool {
	b, ok := walk.Pick(m.Walk, m.backups)
	if !ok {
		return false
	}
	others := m.existing()
	c := m.addCluster()
	if !m.restore(c, b, b.topics) {
		c.destroy()
		return true
	}
	m.Saw(sawRestore)
	if len(others) == maxClusters {
		others[m.IntN(len(others))].destroy()
	}
	return true
}

func (m *model) restoreTopic(c *member) bool {
	b, ok := walk.Pick(m.Walk, m.backups)
	if !ok || c.fenced {
		return false
	}
	name, _ := walk.Pick(m.Walk, slices.Sorted(maps.Keys(b.topics)))
	as := m.unique("topic")
	if m.restore(c, b, map[string]content{as: b.topics[name]}, "--topic", name, "--as", as) {
		m.Saw(sawTopicRestore)
	}
	return true
}

// takeOver mostly follows the manual. Sometimes the operator picks any ID, or does not stop the other cluster.
func (m *model) takeOver(c *member) bool {
	candidates := c.origins
	if m.OneIn(4) {
		candidates = m.clusters
	}
	other, ok := walk.Pick(m.Walk, those(candidates, func(o *member) bool { return o != c }))
	if !ok {
		return false
	}
	if !m.OneIn(5) {
		other.stop()
		m.passDays()
	}
	if _, ok := c.try("remote", "take-over", "--yes", "--", other.id); !ok {
		return true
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
	return true
}

func (m *model) sweep(c *member) bool {
	before, tempted := m.objects(), m.isTempted(c)
	failure := c.sweep()
	deleted := those(before, func(path string) bool {
		_, err := os.Stat(path)
		return err != nil
	})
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

// cleanUp is the sequence of actions after which records leave the store. Single draws would rarely produce it.
func (m *model) cleanUp(c *member) bool {
	return m.discard(c) && m.backUp(c) && m.passDays() && m.sweep(c)
}

// cleanUpShared cleans up a cluster that has records in common with another one.
func (m *model) cleanUpShared() bool {
	c, ok := walk.Pick(m.Walk, those(m.running(), func(c *member) bool {
		here := func(value string) bool { return hasRecord(c.topics, func(own string) bool { return own == value }) }
		return slices.ContainsFunc(m.existing(), func(o *member) bool { return o != c && len(o.remote(here)) > 0 })
	}))
	return ok && m.cleanUp(c)
}

// passDays makes all objects older, except the markers that running clusters would have renewed.
func (m *model) passDays() bool {
	m.Step("nine days pass")
	for _, path := range m.store.files(m.T, "*") {
		renews := func(c *member) bool { return strings.HasPrefix(path, filepath.Join(m.store.dir, c.id, "marker")) }
		info, err := os.Stat(path)
		if err == nil && !slices.ContainsFunc(m.running(), renews) {
			err = os.Chtimes(path, time.Time{}, info.ModTime().AddDate(0, 0, -9))
		}
		testkit.Must(m.T, unlessVanished(err))
	}
	for _, b := range m.backups {
		b.old = true
	}
	return true
}

func (m *model) switchOnOrOff() bool {
	c, _ := walk.Pick(m.Walk, m.existing())
	switch {
	case !c.running():
		m.checkAfterRestart(c)
	case len(m.running()) > 1:
		c.stop()
	default:
		return false
	}
	return true
}

func (m *model) loseObject() bool {
	c, _ := walk.Pick(m.Walk, m.running())
	c.awaitUploads()
	name, _ := walk.Pick(m.Walk, c.topicNames())
	value, _ := walk.Pick(m.Walk, c.topics[name].records())
	// Names are random, so the object is drawn by a record in it, or else by its age.
	paths := m.objectsWith(value)
	if m.OneIn(4) {
		paths = those(m.objects(), func(path string) bool { return c.wrote(path) && !isTiered(path) })
	}
	if len(paths) == 0 {
		return false
	}
	m.lose(paths[int(m.Float64()*float64(len(paths)))])
	m.Saw(sawLoss)
	m.carryOn(c)
	return true
}

// carryOn does something that relies on the store, before the cluster has had time to notice a loss.
func (m *model) carryOn(c *member) {
	if m.OneIn(2) || !m.evict(c) {
		m.backUp(c)
	}
}

// replaceStore gives all clusters an empty store, as the manual describes it.
func (m *model) replaceStore() bool {
	if len(m.clusters) <= maxClusters { // An early replacement would leave little to share.
		return false
	}
	for _, c := range m.existing() {
		c.stop()
		c.excuse(func(string) bool { return true })
	}
	m.Step("the store is replaced")
	m.store, m.backups, m.harmed = directoryStore(m.T), nil, true
	for _, c := range m.existing() {
		c.Nodes[0].Set, c.fenced = []string{m.store.setting}, false
		c.restart()
		c.run("remote", "init", "--yes")
	}
	m.Saw(sawReplacement)
	c, _ := walk.Pick(m.Walk, m.running())
	m.carryOn(c)
	return true
}
