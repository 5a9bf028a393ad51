//go:build integration

package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the changes that applications and administrators make in the primary between the commands of a mirror.

func (m *model) allChanges() []walk.Action {
	always := func(change func()) func() bool {
		return func() bool {
			change()
			return true
		}
	}
	withTopic := func(change func(*cluster, string)) func() bool {
		return always(func() { change(m.primary, m.anyTopic()) })
	}
	return []walk.Action{
		{Name: "create a topic", Weight: 2, Do: always(func() { m.addTopic(m.primary) })},
		{Name: "produce", Weight: 4, Do: withTopic(m.produce)},
		{Name: "configure a topic", Weight: 1, Do: withTopic(m.configure)},
		{Name: "add a partition", Weight: 1, Do: withTopic(m.addPartition)},
		{Name: "empty a topic", Weight: 1, Do: withTopic(m.empty)},
		{Name: "trim a topic", Weight: 1, Do: withTopic(m.trim)},
		{Name: "shorten retention in the primary", Weight: 1, Do: withTopic(m.expire)},
		{Name: "end the holds", Weight: 1, Do: m.resume},
		{Name: "delete a topic", Weight: 1, Do: withTopic(m.deleteTopic)},
		{Name: "recreate a topic", Weight: 1, Do: withTopic(m.recreateTopic)},
		{Name: "create a topic under a taken name", Weight: 1, Do: always(m.createUnderTakenName)},
		{Name: "register a schema", Weight: 2, Do: always(func() { m.registerSchema(m.primary) })},
		{Name: "create a group", Weight: 2, Do: m.withNew(kindGroup, m.commit)},
		{Name: "commit", Weight: 4, Do: m.withAny(kindGroup, m.commit)},
		{Name: "delete a group", Weight: 1, Do: m.withAny(kindGroup, m.deleteGroup)},
		{Name: "hide a group", Weight: 1, Do: m.withAny(kindGroup, m.hideGroup)},
		{Name: "create a share group", Weight: 1, Do: m.withNew(kindShare, m.commit)},
		{Name: "create a user", Weight: 2, Do: m.withNew(kindUser, m.createUser)},
		{Name: "change a password", Weight: 1, Do: m.withAny(kindUser, m.setPassword)},
		{Name: "create a user in both clusters", Weight: 1, Do: m.withNew(kindUser, m.createTwin)},
		{Name: "set a secret", Weight: 1, Do: m.withAny(kindUser, m.setSecret)},
		{Name: "remove a secret", Weight: 1, Do: m.withAny(kindUser, m.removeSecret)},
		{Name: "grant", Weight: 2, Do: m.withAny(kindUser, m.grant)},
		{Name: "revoke", Weight: 1, Do: m.withAny(kindUser, m.revoke)},
		{Name: "delete a user", Weight: 2, Do: m.withAny(kindUser, m.deleteUser)},
		{Name: "declare a queue", Weight: 2, Do: m.withNew(kindQueue, m.declareQueue)},
		{Name: "delete a queue", Weight: 2, Do: m.withAny(kindQueue, m.deleteQueue)},
		{Name: "unbind a queue", Weight: 1, Do: m.withAny(kindQueue, m.unbind)},
		{Name: "purge a queue", Weight: 1, Do: m.withAny(kindQueue, m.purge)},
		{Name: "publish", Weight: 1, Do: m.withAny(kindQueue, m.publish)},
	}
}

func (m *model) change(count int) {
	for range count {
		m.changes.Play()
	}
}

func (m *model) newName(kind string) string {
	name := m.unique(kind)
	m.names[kind] = append(m.names[kind], name)
	return name
}

func (m *model) forget(kind, name string) { m.names[kind] = without(m.names[kind], name) }

func (m *model) withNew(kind string, change func(name string)) func() bool {
	return func() bool {
		change(m.newName(kind))
		return true
	}
}

func (m *model) withAny(kind string, change func(name string)) func() bool {
	return func() bool {
		name, ok := walk.Pick(m.Walk, m.names[kind])
		if ok {
			change(name)
		}
		return ok
	}
}

// anyOf draws a name of a kind, and creates one if there is none.
func (m *model) anyOf(kind string, create func(name string)) string {
	if len(m.names[kind]) == 0 {
		create(m.newName(kind))
	}
	name, _ := walk.Pick(m.Walk, m.names[kind])
	return name
}

func (m *model) did(name, format string, args ...any) { m.didIn(m.primary, name, format, args...) }

// createUnderTakenName creates a topic whose name the standby uses for a topic or a queue of its own.
func (m *model) createUnderTakenName() {
	name := m.unique(kindTopic)
	if m.OneIn(2) {
		m.standby.run("topic", "create", name)
	} else {
		m.standby.run("queue", "declare", name)
	}
	m.obsolete, m.local = append(m.obsolete, name), append(m.local, name)
	m.createTopic(m.primary, name, false)
}

// commit sets an offset of a consumer group or a share group. The offset may move backwards, as in a reset.
func (m *model) commit(group string) {
	if !m.primary.topics[m.reads[group]].exists() || m.OneIn(4) {
		m.reads[group] = m.anyTopic()
	}
	logs := m.primary.topics[m.reads[group]].logs
	p := m.IntN(len(logs))
	m.commitIn(m.primary, group, position{m.reads[group], int32(p), m.Int64N(logs[p].end + 1)})
}

func (m *model) commitIn(c *cluster, group string, at position) {
	offsets := kadm.OffsetsList{{Topic: at.topic, Partition: at.partition, At: at.offset, LeaderEpoch: -1}}.Offsets()
	c.administer(func(ctx context.Context, admin *kadm.Client) error {
		if strings.HasPrefix(group, kindGroup) {
			return admin.CommitAllOffsets(ctx, group, offsets)
		}
		altered, err := admin.AlterShareGroupOffsets(ctx, group, offsets)
		return cmp.Or(err, altered.Error())
	})
	m.didIn(c, group, "has the offset %d in %s:%d", at.offset, at.topic, at.partition)
}

func (c *cluster) deleteGroups(groups ...string) {
	c.administer(func(ctx context.Context, admin *kadm.Client) error {
		_, err := admin.DeleteGroups(ctx, groups...) // A group may have disappeared with its last topic.
		return err
	})
}

func (m *model) deleteGroup(group string) {
	m.primary.deleteGroups(group)
	m.did(group, "is deleted")
	m.forget(kindGroup, group)
}

// hideGroup keeps the mirror from reading a group's next offset.
func (m *model) hideGroup(group string) {
	m.primary.run("acl", "deny", "ANONYMOUS", "all", "--group", group)
	m.commit(group)
}

func (m *model) createUser(user string) {
	m.setPassword(user)
	m.grant(user)
}

func (m *model) setPassword(user string) {
	m.revoking(func() {
		m.primary.administer(func(ctx context.Context, admin *kadm.Client) error {
			return setPassword(ctx, admin, user, fmt.Sprint("password ", m.serial), m.next())
		})
	})
	m.did(user, "has a new password")
}

func setPassword(ctx context.Context, admin *kadm.Client, user, password string, version int) error {
	altered, err := admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: user, Mechanism: kadm.ScramSha256, Iterations: int32(4096 + version), Password: password},
	})
	return cmp.Or(err, altered.Error())
}

func (m *model) grant(user string) {
	effect, _ := walk.Pick(m.Walk, []string{"allow", "deny"})
	operation, _ := walk.Pick(m.Walk, []string{"read", "write"})
	m.revoking(func() { m.primary.run("acl", effect, user, operation, "--topic", m.anyTopic()) })
	m.did(user, "has a new ACL")
}

func (m *model) revoke(user string) {
	m.revoking(func() { m.primary.removeACLs(aclsOf(user)) })
	m.did(user, "loses its ACLs")
}

func aclsOf(user string) *kadm.ACLBuilder {
	return kadm.NewACLs().AnyResource().Allow("User:" + user).AllowHosts().Deny("User:" + user).DenyHosts()
}

func (c *cluster) removeACLs(filter *kadm.ACLBuilder) {
	c.administer(func(ctx context.Context, admin *kadm.Client) error {
		results, err := admin.DeleteACLs(ctx, filter.ResourcePatternType(kadm.ACLPatternLiteral).Operations())
		for _, result := range results {
			err = cmp.Or(err, result.Err)
		}
		return err
	})
}

func (m *model) deleteUser(user string) {
	m.revoking(func() { m.primary.run("user", "delete", user, "--yes") })
	m.revoke(user)
	m.forget(kindUser, user)
}

// exchangeOf returns the name of the exchange to which a queue is bound.
func exchangeOf(queue string) string { return strings.Replace(queue, kindQueue, kindExchange, 1) }

func (m *model) declareQueue(queue string) {
	exchange, arguments := exchangeOf(queue), amqp.Table{"x-max-length": int32(1000 + m.next())}
	testkit.Must(m.T, m.primary.withChannel(func(c *amqp.Channel) error {
		_, err := c.QueueDeclare(queue, true, false, false, false, arguments)
		return errors.Join(err, c.ExchangeDeclare(exchange, "fanout", true, false, false, false, nil),
			c.QueueBind(queue, "", exchange, false, nil))
	}))
	m.did(exchange, "is declared")
	m.did(queue, "is declared with %v, and bound", arguments)
}

// deleteQueue sometimes declares the queue again, with other arguments.
func (m *model) deleteQueue(queue string) {
	m.primary.run("queue", "delete", queue, "--yes")
	m.did(queue, "is deleted")
	if m.OneIn(2) {
		m.declareQueue(queue)
	} else {
		m.forget(kindQueue, queue)
	}
}

func (m *model) unbind(queue string) {
	testkit.Must(m.T, m.primary.withChannel(func(c *amqp.Channel) error {
		return c.QueueUnbind(queue, "", exchangeOf(queue), nil)
	}))
	m.did(queue, "is unbound")
}

func (m *model) purge(queue string) {
	m.primary.run("queue", "purge", queue, "--yes")
	m.did(queue, "is purged")
}

func (m *model) publish(queue string) {
	if !m.offer(queue) {
		m.Fatalf("%s does not confirm a message for %s", m.primary.name, queue)
	}
}

// offer publishes a message that the primary may refuse.
func (m *model) offer(queue string) (confirmed bool) {
	testkit.Must(m.T, m.primary.withChannel(func(c *amqp.Channel) error {
		if err := c.Confirm(false); err != nil {
			return err
		}
		confirm, err := c.PublishWithDeferredConfirm("", queue, true, false, amqp.Publishing{Body: []byte("job")})
		confirmed = err == nil && confirm.Wait()
		return err
	}))
	m.did(queue, "gets a message (confirmed: %t)", confirmed)
	return confirmed
}
