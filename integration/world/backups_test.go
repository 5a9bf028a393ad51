//go:build integration

package world

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// backup is a backup that was called complete.
type backup struct {
	id string
	of *cluster
	state
	ofStandby bool
	blurred   bool // a mirror changed the cluster meanwhile, so the content is unknown
	old       bool // days have passed since
	exposed   bool // an object that it may need was lost since
}

var completeBackup = regexp.MustCompile(`backup (\S+) is complete`)

// makeBackup returns a backup whose content is known, or nil if the cluster has a reason to make no complete one.
func (m *model) makeBackup(c *cluster) *backup {
	m.awaitUploads(c)
	b := &backup{of: c, state: m.check(c), ofStandby: c == m.standby}
	out, ok := c.try("backup", "create", "--wait")
	match := completeBackup.FindStringSubmatch(out)
	if match == nil {
		if ok || (!m.harmed && !c.fenced) {
			m.Fatalf("%s makes no complete backup: %s", c.name, out)
		}
		m.Saw(sawPartial)
		return nil
	}
	b.id, b.blurred = match[1], b.ofStandby && !maps.Equal(b.facts, c.look().facts)
	m.backups = append(m.backups, b)
	if b.blurred {
		return m.makeBackup(c)
	}
	return b
}

func (m *model) backUp(c *cluster) bool {
	if b := m.makeBackup(c); b != nil {
		m.checkRestores(b)
		if m.harmed {
			m.Saw(sawRecovery)
		}
	}
	return true
}

func (m *model) knownBackups() []*backup {
	return those(m.backups, func(b *backup) bool { return !b.blurred })
}

// deleteBackup deletes one of a cluster's backups. The others, and all clusters, must survive the next sweep.
func (m *model) deleteBackup(c *cluster) bool {
	b, ok := walk.Pick(m.Walk, those(m.backups, func(b *backup) bool { return b.of == c }))
	if !ok || !m.HasCommand(c.Cluster, "backup", "delete") {
		return false
	}
	before := m.objects()
	if _, ok := c.try("backup", "delete", b.id, "--yes"); ok {
		if slices.Contains(c.listBackups(), b.id) {
			m.Fatalf("%s still lists the deleted backup %s", c.name, b.id)
		}
		m.backups = those(m.backups, func(other *backup) bool { return other != b })
		m.Saw("a backup is deleted")
	}
	m.checkDeletions(c, those(before, isDeleted))
	return m.passDays() && m.sweep(c)
}

func (c *cluster) listBackups() (ids []string) {
	list, err := c.api().Backups(deadline(c.w.T), "")
	testkit.Must(c.w.T, err)
	for _, b := range list.Backups {
		ids = append(ids, b.ID)
	}
	return ids
}

// restore restores topics from a backup. It returns false after a justified refusal.
func (m *model) restore(c *cluster, b *backup, restored topics, flags ...string) (output string, ok bool) {
	output, ok = c.try(append([]string{"backup", "restore", b.id, "--cluster=" + b.of.id, "--wait"}, flags...)...)
	if !ok && !b.exposed {
		m.Fatalf("the complete backup %s of %s cannot be restored: %s", b.id, b.of.name, output)
	}
	if ok {
		maps.Copy(c.topics, restored.clone())
		c.origins = slices.Concat(c.origins, b.of.origins, []*cluster{b.of})
	}
	return output, ok
}

// restoreAll restores a backup into an empty cluster, and compares all that clients can see.
func (m *model) restoreAll(c *cluster, b *backup) (output string, ok bool) {
	if output, ok = m.restore(c, b, b.topics); !ok {
		return output, false
	}
	for _, user := range b.facts.names(kindUser) {
		c.secrets[user] = b.facts[fact{name: user, aspect: aspectSecret}]

		// Only the backups of older versions have the secrets. The operator sets those that the restore names.
		_, omitted, _ := strings.Cut(output, "`balsa user secret` for:")
		if omitted, _, _ = strings.Cut(omitted, "\n"); c.secrets[user] != "" && strings.Contains(omitted, user) {
			m.setSecretIn(c, user, c.secrets[user])
		}
	}
	got := m.check(c).facts
	for _, f := range b.facts.differences(got) {
		m.Errorf("the restore has changed %v from %q to %q", f, b.facts[f], got[f])
	}
	if b.ofStandby {
		m.Saw(sawStandbyRestore)
	}
	return output, true
}

// checkRestores restores a backup from a copy of the store. In the store itself, the trial would protect the objects.
func (m *model) checkRestores(b *backup) (output string) {
	trial := m.startCluster("a trial cluster", m.store.clone(m.T))
	output, _ = m.restoreAll(trial, b)
	trial.destroy()
	return output
}

// maxUnpaired limits the clusters besides the primary and the standby.
const maxUnpaired = 2

func (m *model) restoreCluster() bool {
	b, ok := walk.Pick(m.Walk, m.knownBackups())
	if ok {
		m.restoreClusterFrom(b)
	}
	return ok
}

func (m *model) restoreClusterFrom(b *backup) {
	others := m.unpaired()
	c := m.addCluster()
	if _, ok := m.restoreAll(c, b); !ok {
		c.destroy()
		return
	}
	m.Saw(sawRestore)
	if len(others) == maxUnpaired {
		others[m.IntN(len(others))].destroy()
	}
}

func (m *model) restoreTopic(c *cluster) bool {
	b, ok := walk.Pick(m.Walk, m.knownBackups())
	if !ok || c.fenced {
		return false
	}
	name, ok := walk.Pick(m.Walk, b.topics.names(topic.hasRecords))
	if !ok {
		return false
	}
	if c != b.of && m.OneIn(2) { // Both registries may then have the same ID.
		m.registerSchema(c)
	}
	m.restoreAs(c, b, name)
	return true
}

// restoreAs restores a topic under a new name, which it returns.
func (m *model) restoreAs(c *cluster, b *backup, name string) string {
	as := m.unique(kindTopic)
	restored := topics{as: b.topics[name]}
	out, ok := m.restore(c, b, restored, "--topic", name, "--as", as)
	if !ok {
		return as
	}
	m.didIn(c, as, "is restored")
	for f, schema := range m.check(c).facts {
		if f.name != schemaTopic || cmp.Or(b.facts[f], schema) == schema {
			continue
		}
		m.Saw("a topic is restored beside other schemas")
		if !strings.Contains(strings.ToLower(out), "schema") {
			m.Errorf("the restore does not warn that %s names another schema in %s", f.aspect, c.name)
		}
	}
	if c == m.primary {
		for _, e := range restored.entries() {
			m.owed[e] = true
		}
	}
	m.Saw(sawTopicRestore)
	return as
}

// restoreStaleStandby backs up a standby that lacks a topic. The restore must name the mirror that was behind.
func (m *model) restoreStaleStandby() bool {
	m.standby.run("mirror", "pause", mirrorName)
	m.addTopic(m.primary)
	if b := m.makeBackup(m.standby); b != nil && !strings.Contains(m.checkRestores(b), mirrorName) {
		m.Errorf("the restore does not say that the backup is only as new as a paused mirror")
	}
	m.standby.run("mirror", "resume", mirrorName)
	return true
}

// rebuildPrimary replaces the primary by a restore of its last state, or of a standby that is equal to it. The new
// primary has another ID, so the standby needs a new mirror.
func (m *model) rebuildPrimary() bool {
	m.endBothWays()
	m.repair(false)
	from := m.primary
	if maps.Equal(m.primary.look().facts, m.standby.look().facts) {
		from = m.standby
	}
	b := m.makeBackup(from)
	if b == nil {
		return true
	}
	m.deleteMirror()
	m.primary.destroy()
	m.primary = m.addCluster()
	m.restoreAll(m.primary, b)
	if b.ofStandby {
		m.Saw("a restored standby becomes the primary")
	}
	m.createMirror()
	return true
}
