//go:build integration

package world

import (
	"time"
)

// This file has the actions in which records expire. A retention of noTime lasts only until a topic is empty, or for as
// long as the topic is on hold, so that the model always knows which records exist.

// expire makes all records of a topic in the primary overdue.
func (m *model) expire(c *cluster, name string) {
	m.set(c, name, retention, noTime)
	m.followExpiry()
}

// drain waits until retention has emptied the overdue topics that are not on hold, and then lengthens it.
func (m *model) drain(c *cluster, names ...string) (drained []string) {
	for _, name := range names {
		isDue := func(t topic) bool { return t.overdue() && !t.held() }
		if isDue(c.awaitTopic("applies retention to", name, func(t topic) bool { return !isDue(t) || !t.hasRecords() })) {
			m.set(c, name, retention, m.largeValue())
			drained = append(drained, name)
		}
	}
	return drained
}

// followExpiry drains the primary at a user's request.
func (m *model) followExpiry() {
	for _, name := range m.drain(m.primary, m.primary.look().topics.names(topic.overdue)...) {
		m.cutAll(m.primary, name)
		m.awaitRounds(time.Now()) // Otherwise a failover could apply the short retention to later records.
		m.Saw("records expire in the primary")
	}
}

// holdOverdue restores a topic in the primary whose records would expire without the hold.
func (m *model) holdOverdue() bool {
	name := m.anyTopic()
	m.produce(m.primary, name)
	m.set(m.primary, name, retention, m.largeValue()) // A topic with unlimited retention needs no hold.
	if b := m.makeBackup(m.primary); b != nil {
		as := m.restoreAs(m.primary, b, name)
		if !m.primary.topics[as].held() {
			m.Fatalf("%s is not on hold", as)
		}
		m.expire(m.primary, as)
	}
	return true
}

// resume ends the holds in the primary.
func (m *model) resume() bool {
	if len(m.primary.topics.names(topic.held)) == 0 {
		return false
	}
	m.primary.run("backup", "resume", "--yes")
	m.followExpiry()
	m.check(m.primary)
	return true
}

const excludedSettings = "mirror.topic.properties.exclude"

// shortenCopy gives the standby its own retention, by which one copy loses its records.
func (m *model) shortenCopy() bool {
	if len(m.primary.topics.names(topic.overdue))+len(m.standby.topics.names(topic.overdue)) > 0 {
		return false // These copies would expire at times that the model does not know.
	}
	name := m.anyCopy()
	m.standby.run("mirror", "alter", mirrorName, "-c", excludedSettings+"=retention.*")
	m.ownRetention, m.longer = true, m.primary.topics.names() // A recent deletion may not have arrived.
	m.awaitRounds(time.Now())
	m.giveUpCopies(name)
	m.standby.set(name, retention, noTime)
	m.drain(m.standby, name)
	m.shorter = append(m.shorter, name)
	if m.OneIn(2) {
		m.produce(m.primary, name)
	}
	if m.OneIn(2) {
		m.endOwnRetention()
	}
	return true
}

func (m *model) endOwnRetention() {
	if m.ownRetention {
		m.standby.run("mirror", "alter", mirrorName, "--unset", excludedSettings)
		m.ownRetention = false
		m.awaitRounds(time.Now())
	}
}
