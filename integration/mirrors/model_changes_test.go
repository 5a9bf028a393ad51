//go:build integration

package mirrors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the changes that applications and administrators make in the primary of TestModelOfAMirror.

func (m *model) allChanges() []walk.Action {
	return []walk.Action{
		{Weight: 2, Do: m.withNew(kindTopic, m.createTopic)},
		{Weight: 4, Do: m.withAny(kindTopic, m.produce)},
		{Weight: 1, Do: m.withAny(kindTopic, m.configure)},
		{Weight: 1, Do: m.withAny(kindTopic, m.addPartition)},
		{Weight: 1, Do: m.withAny(kindTopic, m.deleteRecords)},
		{Weight: 1, Do: m.withAny(kindTopic, m.deleteTopic)},
		{Weight: 1, Do: m.withNew(kindTopic, m.createUnderTakenName)},
		{Weight: 2, Do: m.withNew(kindGroup, m.commit)},
		{Weight: 4, Do: m.withAny(kindGroup, m.commit)},
		{Weight: 1, Do: m.withAny(kindGroup, m.deleteGroup)},
		{Weight: 1, Do: m.withAny(kindGroup, m.hideGroup)},
		{Weight: 1, Do: m.withNew(kindShare, m.commit)},
		{Weight: 2, Do: m.withNew(kindUser, m.createUser)},
		{Weight: 1, Do: m.withAny(kindUser, m.setPassword)},
		{Weight: 2, Do: m.withAny(kindUser, m.grant)},
		{Weight: 1, Do: m.withAny(kindUser, m.revoke)},
		{Weight: 2, Do: m.withAny(kindUser, m.deleteUser)},
		{Weight: 2, Do: m.withNew(kindQueue, m.declareQueue)},
		{Weight: 2, Do: m.withAny(kindQueue, m.deleteQueue)},
		{Weight: 1, Do: m.withAny(kindQueue, m.unbind)},
		{Weight: 1, Do: m.withAny(kindQueue, m.publish)},
	}
}

func (m *model) next() int {
	m.serial++
	return m.serial
}

func (m *model) newName(kind string) string {
	name := fmt.Sprintf("%s-%04d", kind, m.next())
	m.names[kind] = append(m.names[kind], name)
	return name
}

func (m *model) forget(kind, name string) {
	m.names[kind] = slices.DeleteFunc(m.names[kind], func(other string) bool { return other == name })
}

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

func (m *model) anyTopic() string {
	if len(m.names[kindTopic]) == 0 {
		m.createTopic(m.newName(kindTopic))
	}
	topic, _ := walk.Pick(m.Walk, m.names[kindTopic])
	return topic
}

// did records a change that has been acknowledged.
func (m *model) did(name, format string, args ...any) {
	m.Step("%s: %s %s", m.primary.name, name, fmt.Sprintf(format, args...))
	m.changed[name] = time.Now()
}

func (m *model) createTopic(topic string) {
	partitions := 1 + m.Int32N(2)
	testkit.Must(m.T, m.primary.CreateTopic(deadline(m.T), topic, partitions, 1, nil))
	m.did(topic, "is created with %d partitions", partitions)
	m.produce(topic)
}

// anyEnd draws a partition of a topic, and returns its end.
func (m *model) anyEnd(topic string) kadm.Offset {
	var logs []Log
	testkit.UntilOK(m.T, "list the offsets of "+topic, func() (err error) {
		logs, err = Bounds(deadline(m.T), m.primary.Cluster, topic, false)
		return err
	})
	partition := m.IntN(len(logs))
	return kadm.Offset{Topic: topic, Partition: int32(partition), At: logs[partition].End, LeaderEpoch: -1}
}

func (m *model) produce(topic string) {
	end, count := m.anyEnd(topic), 2+m.IntN(4)
	testkit.Must(m.T, m.primary.asObserver(func(_ context.Context, client *kgo.Client) error {
		write(m.T, client, topic, end.Partition, fmt.Sprint("write ", m.next()), count)
		return nil
	}))
	m.did(topic, "gets %d records at %d:%d", count, end.Partition, end.At)
}

func (m *model) configure(topic string) {
	key, _ := walk.Pick(m.Walk, topicSettings)
	m.primary.run("topic", "alter", topic, "-c", fmt.Sprint(key, "=", 10_000_000+m.next()))
	m.did(topic, "has a new setting")
}

func (m *model) addPartition(topic string) {
	m.primary.administer(func(ctx context.Context, admin *kadm.Client) error {
		added, err := admin.CreatePartitions(ctx, 1, topic)
		return cmp.Or(err, added.Error())
	})
	m.did(topic, "gets a partition")
}

func (m *model) deleteRecords(topic string) {
	m.primary.run("topic", "empty", topic, "--yes")
	m.did(topic, "is empty")
}

// deleteTopic sometimes creates the topic again.
func (m *model) deleteTopic(topic string) {
	m.primary.run("topic", "delete", topic, "--yes")
	m.did(topic, "is deleted")
	m.obsolete = append(m.obsolete, topic)
	if m.OneIn(2) {
		m.createTopic(topic)
	} else {
		m.forget(kindTopic, topic)
	}
}

// createUnderTakenName creates a topic whose name the standby uses for a topic or a queue of its own.
func (m *model) createUnderTakenName(topic string) {
	if m.OneIn(2) {
		m.standby.run("topic", "create", topic)
	} else {
		m.standby.run("queue", "declare", topic)
	}
	m.obsolete = append(m.obsolete, topic)
	m.createTopic(topic)
}

// commit sets an offset of a consumer group or a share group. The offset may move backwards, as in a reset.
func (m *model) commit(group string) {
	if !slices.Contains(m.names[kindTopic], m.reads[group]) || m.OneIn(4) {
		m.reads[group] = m.anyTopic()
	}
	offset := m.anyEnd(m.reads[group])
	offset.At = m.Int64N(offset.At + 1)
	offsets := kadm.OffsetsList{offset}.Offsets()
	m.primary.administer(func(ctx context.Context, admin *kadm.Client) error {
		if strings.HasPrefix(group, kindGroup) {
			return admin.CommitAllOffsets(ctx, group, offsets)
		}
		altered, err := admin.AlterShareGroupOffsets(ctx, group, offsets)
		return cmp.Or(err, altered.Error())
	})
	m.did(group, "has the offset %d in %s:%d", offset.At, offset.Topic, offset.Partition)
}

func (m *model) deleteGroup(group string) {
	m.primary.administer(func(ctx context.Context, admin *kadm.Client) error {
		_, err := admin.DeleteGroups(ctx, group) // The group may have disappeared with its last topic.
		return err
	})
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
	m.primary.administer(func(ctx context.Context, admin *kadm.Client) error {
		return setPassword(ctx, admin, user, fmt.Sprint("password ", m.serial), m.next())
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
	permission, _ := walk.Pick(m.Walk, []string{"allow", "deny"})
	operation, _ := walk.Pick(m.Walk, []string{"read", "write"})
	m.primary.run("acl", permission, user, operation, "--topic", m.anyTopic())
	m.did(user, "has a new ACL")
}

func (m *model) revoke(user string) {
	principal := "User:" + user
	m.removeACLs(kadm.NewACLs().AnyResource().Allow(principal).AllowHosts().Deny(principal).DenyHosts())
	m.did(user, "loses its ACLs")
}

func (m *model) removeACLs(filter *kadm.ACLBuilder) {
	m.primary.administer(func(ctx context.Context, admin *kadm.Client) error {
		results, err := admin.DeleteACLs(ctx, filter.ResourcePatternType(kadm.ACLPatternLiteral).Operations())
		for _, result := range results {
			err = cmp.Or(err, result.Err)
		}
		return err
	})
}

func (m *model) deleteUser(user string) {
	m.primary.run("user", "delete", user, "--yes")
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
	m.obsolete = append(m.obsolete, queue)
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

func (m *model) publish(queue string) {
	testkit.Must(m.T, m.primary.withChannel(func(c *amqp.Channel) error {
		if err := c.Confirm(false); err != nil {
			return err
		}
		confirm, err := c.PublishWithDeferredConfirm("", queue, true, false, amqp.Publishing{Body: []byte("job")})
		if err == nil && !confirm.Wait() {
			err = errors.New("the message is not confirmed")
		}
		return err
	}))
	m.did(queue, "gets a message")
}
