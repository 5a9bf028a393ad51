package rocketmq

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
)

// This file translates RocketMQ's settings of topics and groups. Tools repeat all values in each request, so only those
// that differ are changed, and need the permission for that.

// changeSettings changes the settings of a topic or a group, given by its stored name.
func (r *request) changeSettings(kind kmsg.ConfigResourceType, name string, edits []admin.SettingEdit) error {
	if len(edits) == 0 {
		return nil
	}
	change := gateway.SettingsChange{Kind: kind, Name: name, Edits: edits}
	return r.session.Admin(gateway.Request{Name: r.handler.name}).ChangeSettings(r.ctx, change)
}

// differing returns the edits for the settings whose second value differs from the first.
func differing(values map[string][2]string) (edits []admin.SettingEdit) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if v := values[name]; v[0] != v[1] {
			edits = append(edits, admin.SettingEdit{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: &v[1]})
		}
	}
	return edits
}

// setTopicAccess sets what RocketMQ clients may do with a topic, and to how many of its queues they write.
func (r *request) setTopicAccess(t *meta.Topic, perm, writeQueues int) error {
	have := config.RocketMQTopic(t.Configs)
	queues := [2]string{cmp.Or(have[config.RocketMQWriteQueues], "0"), "0"}
	if writeQueues < len(t.Partitions) {
		queues[1] = strconv.Itoa(writeQueues)
	}
	return r.changeSettings(kmsg.ConfigResourceTypeTopic, t.Name, differing(map[string][2]string{
		config.RocketMQPerm:        {strconv.Itoa(have.Perm()), strconv.Itoa(perm)},
		config.RocketMQWriteQueues: queues,
	}))
}

// describeGroup returns the settings of a group in RocketMQ's terms.
func (r *request) describeGroup(group string) wire.GroupConfig {
	c, have := wire.DefaultGroupConfig(group), r.groupSettings(group)
	c.Ordered, c.MaxRetries = have.Ordered(), have.Retries()
	return c
}

// setGroup applies the settings of UpdateSubscriptionGroup.
func (r *request) setGroup(c *wire.GroupConfig) error {
	have := r.groupSettings(c.Name)
	values := map[string][2]string{
		config.RocketMQOrdered: {strconv.FormatBool(have.Ordered()), strconv.FormatBool(c.Ordered)},
		config.RocketMQRetries: {strconv.Itoa(int(have.Retries())), strconv.Itoa(int(c.MaxRetries))},
	}
	if delays := c.RetryPolicy.Delays(); delays != nil {
		values[config.RocketMQRetryDelays] = [2]string{delaysText(have.RetryDelays()), delaysText(delays)}
	}
	return r.changeSettings(kmsg.ConfigResourceTypeGroupConfig, r.stored(c.Name), differing(values))
}

// delaysText rounds delays up to the whole seconds that the setting has.
func delaysText(delays []time.Duration) string {
	words := make([]string, len(delays))
	for i, d := range delays {
		words[i] = strconv.FormatInt(int64((d+time.Second-1)/time.Second), 10) + "s"
	}
	return strings.Join(words, " ")
}

// setPopTopic sets whether the remoting clients of a group read a topic with POP.
func (r *request) setPopTopic(group, topic string, pops bool) error {
	if slices.Contains(r.groupSettings(group).PopTopics(), topic) == pops {
		return nil
	}
	edit := admin.SettingEdit{Name: config.RocketMQPopTopics, Op: kmsg.IncrementalAlterConfigOpSubtract, Value: &topic}
	if pops {
		edit.Op = kmsg.IncrementalAlterConfigOpAppend
	}
	return r.changeSettings(kmsg.ConfigResourceTypeGroupConfig, r.stored(group), []admin.SettingEdit{edit})
}
