//go:build integration

package world

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the ways back from a failover after which the old primary stays away for long, or for good.

// returnToRebuiltPrimary follows the manual for a primary that is lost for good. The cluster that replaces it is
// restored from a backup, and so has permissions that the new primary has revoked.
func (m *model) returnToRebuiltPrimary() bool {
	user := m.newName(kindUser)
	m.createUser(user)
	m.setSecret(user)
	m.repair(true)
	m.prepareSwitch()
	b := m.makeBackup(m.primary)
	if b == nil {
		return true
	}

	// The standby takes over, and revokes something.
	m.awaitWholeSecond()
	m.swap(m.losePrimary())
	m.release(func(e entry) bool { return !m.primary.topics.has(e) }) // The failover has warned of these.
	m.standby.destroy()
	m.primary.run("mirror", "delete", mirrorName)
	if m.primary.permissions()[fact{name: user, aspect: aspectPassword}] != "" {
		revoke, _ := walk.Pick(m.Walk, []func(string){m.deleteUser, m.setPassword, m.revoke, m.removeSecret})
		revoke(user)
	}
	m.produce(m.primary, m.anyTopic())

	// The restored cluster becomes a standby. Its topics and queues are no copies, so they are replaced.
	m.standby, m.pairing = m.addCluster(), pairing{}
	if _, ok := m.restoreAll(m.standby, b); !ok {
		m.replaceStandby()
		return true
	}
	m.standby.run(m.standby.withoutMessages("mirror", "create", mirrorName, "--from", m.primary.Nodes[0].KafkaAddr,
		"--exclude-topics", kindOpposite+".*", "-c", frequentRounds, "-c", allACLs)...)
	m.replaceRestored(b)
	m.Saw(sawRebuilt)
	m.reverse()
	return true
}

// replaceRestored has the standby copy again what it has restored from a backup.
func (m *model) replaceRestored(b *backup) {
	now := m.primary.look()
	var others []string
	for _, name := range b.topics.names() {
		if now.topics[name].exists() {
			m.standby.run("mirror", "reset", mirrorName, "--topics", name, "--force", "--yes")
		} else {
			others = append(others, name)
		}
	}
	if len(b.facts.names(schemaTopic)) > 0 {
		others = append(others, schemaTopic)
	}
	m.deleteCopies(append(others, b.facts.names(kindQueue)...)...)

	// A mirror deletes no exchange that it has not created.
	m.settled = view{}
	for _, exchange := range b.facts.names(kindExchange) {
		if f := (fact{name: exchange, aspect: "type"}); now.facts[f] == "" {
			m.settled[f] = ""
		}
	}
	m.awaitRounds(time.Now())
}

// returnAfterTombstone deletes a key while the old primary is away, until the tombstone has expired. No switch without
// --force may bring the key back.
func (m *model) returnAfterTombstone() bool {
	m.repair(true)
	m.prepareSwitch()
	table := m.unique(kindTable)
	testkit.Must(m.T, m.primary.CreateTopic(deadline(m.T), table, 1, 1, map[string]*string{
		"cleanup.policy": new("compact"), "delete.retention.ms": new("4000"), "segment.ms": new("100"),
		"min.cleanable.dirty.ratio": new("0.01"), "max.compaction.lag.ms": new("100"),
	}))
	m.primary.put(table, erasedKey, []byte("a value"))
	m.standby.await("copies "+table, func(ctx context.Context) error {
		return m.standby.beginsWith(ctx, table, erasedKey)
	})

	m.awaitWholeSecond()
	old := m.losePrimary()
	m.standby.put(table, erasedKey, nil)
	m.standby.await("drops the tombstone", func(ctx context.Context) error {
		time.Sleep(100 * time.Millisecond) // Only a record in a later segment lets the cleaner continue.
		m.standby.put(table, otherKey, []byte("a value"))
		return m.standby.beginsWith(ctx, table, otherKey)
	})
	m.primary.restart()
	m.regainStandby(old, true)
	if m.reversed {
		m.Saw(sawTombstone)
	}

	// The operator follows the advice of a refusal.
	m.repair(true)
	m.prepareSwitch()
	for _, reset := range []bool{false, true} {
		if reset {
			m.standby.run("mirror", "reset", mirrorName, "--topics", table, "--yes")
			m.awaitRounds(time.Now())
		}
		if m.tryReversal() {
			if err := m.primary.beginsWith(deadline(m.T), table, otherKey); err != nil {
				m.Fatalf("a deleted key has returned with a switch: %v", err)
			}
			m.Saw("a deleted key stays deleted after the way back")
			break
		}
	}
	m.primary.deleteTopic(table)
	m.standby.deleteTopic(table)
	m.awaitRounds(time.Now())
	return true
}

// tryReversal runs one reversal without --force, and reports whether it has swapped the roles.
func (m *model) tryReversal() bool {
	want := m.expected()
	out, ok := m.mirror("reverse", "--wait", "--timeout", "12s")
	switch {
	case ok:
		m.judge(claim{command: "reverse", output: out}, want)
	case !m.cancel(isPromoted):
		m.checkNotSwitched()
		return false
	}
	m.finishReversal(want)
	return true
}

// The keys of a table.
const erasedKey, otherKey = "erased", "other"

// put writes a record to a table. A nil value is a tombstone.
func (c *cluster) put(table, key string, value []byte) {
	client := c.connect()
	defer client.Close()
	record := &kgo.Record{Topic: table, Key: []byte(key), Value: value}
	testkit.Must(c.w.T, client.ProduceSync(deadline(c.w.T), record).FirstErr())
}

// beginsWith returns an error unless the oldest record of a table has the key.
func (c *cluster) beginsWith(ctx context.Context, table, key string) error {
	client := c.connect()
	defer client.Close()
	listed, err := kadm.NewClient(client).ListTopics(ctx, table)
	if err != nil {
		return err
	}
	records, err := fetch(ctx, client, listed[table], position{topic: table})
	if len(records) == 0 {
		return errors.Join(fmt.Errorf("%s returns no record of %s", c.name, table), err)
	}
	if first := string(records[0].Key); first != key {
		return fmt.Errorf("%s begins with the key %q in %s, want %q", table, first, c.name, key)
	}
	return nil
}
