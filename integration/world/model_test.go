//go:build integration

package world

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/walk"
)

// model is the state of one walk. Between two actions, the primary and the standby run, and the standby copies.
type model struct {
	*walk.Walk
	binary  string // of new clusters; empty for the one under test
	changes *walk.Deck
	serial  int // makes names and values unique

	clusters         []*cluster // including those that are gone
	primary, standby *cluster
	pairing

	store   store
	backups []*backup // the complete ones that have not expired, oldest first
	harmed  bool      // the test has destroyed an object, so backups and sweeps may fail

	names   map[string][]string  // the primary's groups, users and queues, by kind
	changed map[string]time.Time // when each thing was last changed in the primary
	reads   map[string]string    // the topic of each group's last commit

	owed    map[entry]bool      // the records that the primary or the standby must have
	revoked map[permission]bool // what the primary must not have
}

// pairing has the reasons for which the standby may differ from the primary. Each switch begins a new one.
type pairing struct {
	reversed bool     // the standby is the former primary
	obsolete []string // the topics and queues that the standby must delete before it can match the primary
	local    []string // those of them that are no copies
	shorter  []string // the copies that may start later than their sources
	longer   []string // the copies that may start earlier
	drilled  []string // the groups that have committed in the standby
	// ownRetention is true while the mirror excludes the settings of retention.
	ownRetention bool
	// holdAccepted is true once a forced switch has warned of a hold.
	holdAccepted bool
	// opposite is the standby's topic that the primary copies, or empty.
	opposite string
	// settled has the facts that the last switch has named as different, with their values in the new primary.
	settled view
	// promoted is a topic that was promoted before the others. The primary no longer decides its facts, which moved has.
	promoted string
	moved    view
}

func newModel(w *walk.Walk, binary string) *model {
	m := &model{
		Walk: w, binary: binary, store: store{w.TempDir()},
		names: map[string][]string{}, changed: map[string]time.Time{}, reads: map[string]string{},
		owed: map[entry]bool{}, revoked: map[permission]bool{},
	}
	m.changes = w.NewDeck(m.allChanges())
	return m
}

// startPair starts a primary that has something of each kind, and its standby.
func (m *model) startPair() {
	m.primary = m.addIndependent()
	m.primary.run("acl", "allow", "ANONYMOUS", "all", "--topic", "*", "--group", "*")
	m.commit(m.newName(kindGroup))
	m.createUser(m.newName(kindUser))
	m.declareQueue(m.newName(kindQueue))
	m.replaceStandby()
}

// addCluster starts an empty cluster. The test can read it once a mirror or a restore has brought the observer.
func (m *model) addCluster() *cluster {
	c := m.startCluster(fmt.Sprint("cluster ", len(m.clusters)+1), m.store)
	m.Step("%s has the ID %s", c.name, c.id)
	m.clusters = append(m.clusters, c)
	return c
}

func (m *model) addIndependent() *cluster {
	c := m.addCluster()
	c.anonymously(func(ctx context.Context, admin *kadm.Client) error {
		return setPassword(ctx, admin, observer, observerPassword, 0)
	})
	return c
}

func (m *model) next() int {
	m.serial++
	return m.serial
}
func (m *model) unique(kind string) string { return fmt.Sprintf("%s-%04d", kind, m.next()) }

func those[E any](all []E, keep func(E) bool) []E {
	return slices.DeleteFunc(slices.Clone(all), func(e E) bool { return !keep(e) })
}

func (m *model) existing() []*cluster {
	return those(m.clusters, func(c *cluster) bool { return !c.gone })
}

func (m *model) running() []*cluster { return those(m.clusters, (*cluster).running) }

func (m *model) isPaired(c *cluster) bool { return c == m.primary || c == m.standby }

// unpaired returns the clusters besides the primary and the standby.
func (m *model) unpaired() []*cluster {
	return those(m.existing(), func(c *cluster) bool { return !m.isPaired(c) })
}

func (m *model) writable() []*cluster {
	return those(m.running(), func(c *cluster) bool { return c != m.standby })
}

// onAny returns an action that draws a running cluster. There always is one.
func (m *model) onAny(do func(*cluster) bool) func() bool {
	return func() bool {
		c, _ := walk.Pick(m.Walk, m.running())
		return do(c)
	}
}

// onWritable is onAny without the standby.
func (m *model) onWritable(do func(*cluster) bool) func() bool {
	return func() bool {
		c, _ := walk.Pick(m.Walk, m.writable())
		return do(c)
	}
}

func without(names []string, name string) []string {
	return those(names, func(other string) bool { return other != name })
}
