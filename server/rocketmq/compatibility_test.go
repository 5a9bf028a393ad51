package rocketmq_test

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// The cases share a broker, and each has a topic and a group of its own name.
func TestBehavesLikeRocketMQ(t *testing.T) {
	t.Parallel()
	shared := start(t, 1, "balsa.rocketmq.delay.levels=1d 0s")[0]
	for name, test := range map[string]func(*testing.T, *broker, *rocketmqtest.Client){
		"levels": testDelayLevels, "created": testCreation, "jobs": testDelayInAQueue, "pulls": testPullsAndFilters,
		"reset": testReset, "large": testLargeBody, "watched": testMonitoring, "ids": testTopicParts,
	} {
		t.Run(name, func(t *testing.T) {
			b := *shared
			b.t = t
			test(t, &b, b.dial())
		})
	}
}

func testDelayLevels(t *testing.T, _ *broker, c *rocketmqtest.Client) {
	c.Send("levels", 0, "tomorrow", "DELAY", "1")
	c.Send("levels", 0, "now", "DELAY", "18")
	expectText(t, bodiesOf(c.Pull("levels", "levels", 0, 0)), "[now]")
}

func testCreation(t *testing.T, _ *broker, c *rocketmqtest.Client) {
	for topic, route := range map[string]string{"created": "[balsa 2 2 6]", "%DLQ%created": "[balsa 1 1 6]"} {
		for range 2 {
			c.Must(wire.UpdateAndCreateTopic, nil, wire.Text("topic", topic), wire.Int("readQueueNums", 8),
				wire.Int("writeQueueNums", 2))
		}
		expectText(t, routeOf(t, c, topic), route)
	}
	c.Send("%DLQ%sent", 3, "dead")
	expectText(t, endOf(c, "%DLQ%sent", 0), "1")
}

func testDelayInAQueue(t *testing.T, b *broker, c *rocketmqtest.Client) {
	b.createTopic("jobs", 1, queueSettings(`{"durable":true}`)...)
	c.Send("jobs", 0, "soon", "TIMER_DELAY_MS", "1")
	c.Send("jobs", 0, "tomorrow", "DELAY", "1")
	pull := func(offset int64) *wire.Command {
		return c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("jobs", "jobs", 0, offset)...)
	}
	testkit.Until(t, "the first message is due", func() bool { return pull(0).Code == wire.Success })
	expectText(t, bodiesOf(c.Messages(pull(0))), "[soon]")
	expectCode(t, pull(1), wire.SystemError, "is delayed")
}

func testPullsAndFilters(t *testing.T, _ *broker, c *rocketmqtest.Client) {
	c.Send("pulls", 0, "match", "a5L", "5", "text", "-- 5L /* */")
	c.Must(wire.SendBatchMessage, batchOf(40, "x"), rocketmqtest.SendFields("pulls", 0)...)
	pull := func(fields ...wire.Field) *wire.Command {
		return c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("pulls", "pulls", 0, 0, fields...)...)
	}
	expectText(t, len(c.Messages(pull(wire.Int("maxMsgNums", 100)))), "32")
	filtered := func(sql string) *wire.Command {
		return pull(wire.Int("sysFlag", wire.PullHasSubscription), wire.Text("expressionType", wire.ExpressionSQL),
			wire.Text("subscription", sql))
	}
	for _, sql := range []string{"a5L = 5L", "a5L /* it's\n */ = 5 -- five", "-- a\ntext = '-- 5L /* */'"} {
		expectText(t, bodiesOf(c.Messages(filtered(sql))), "[match]")
	}
	expectCode(t, filtered("a5L = 5 /*/"), wire.SubscriptionParseFailed, "")
}

// nextRequest skips the notifications about a group's members.
func nextRequest(c *rocketmqtest.Client) *wire.Command {
	for {
		if request := c.Await(c.Requests); request.Code != wire.NotifyConsumersChanged {
			return request
		}
	}
}

func testReset(t *testing.T, b *broker, c *rocketmqtest.Client) {
	b.createTopic("reset", 1)
	reset := func(group string) *wire.Command {
		return c.Do(wire.InvokeResetOffset, nil, wire.Text("topic", "reset"), wire.Text("group", group),
			wire.Int("timestamp", 0))
	}
	expectCode(t, reset("new"), wire.SubscriptionGroupNotExist, "updateSubGroup")
	c.Must(wire.UpdateSubscriptionGroup, []byte(`{"groupName":"new"}`))
	expectBody(t, c.Do(wire.GetSubscriptionGroups, nil), `"groupName":"new"`)
	expectCode(t, reset("new"), wire.Success, "")

	member := b.dial()
	member.Language = wire.LanguageCPP
	member.Join("python", "reset", wire.Subscription{Topic: "reset"})
	expectCode(t, reset("reset"), wire.Success, "")
	expectBody(t, nextRequest(member), `{"offsetTable":[{"brokerName":"balsa","queueId":0,"topic":"reset","offset":0}]}`)
}

func testLargeBody(t *testing.T, b *broker, c *rocketmqtest.Client) {
	b.createTopic("large", 1)
	fields := append(rocketmqtest.SendFields("large", 0), wire.Int("f", wire.SysCompressed))
	expectCode(t, c.Do(wire.SendMessageV2, deflated(make([]byte, 2<<20)), fields...), wire.MessageIllegal,
		"max.message.bytes")
}

func testTopicParts(t *testing.T, b *broker, _ *rocketmqtest.Client) {
	specs := make([]admin.TopicSpec, 300)
	for i := range specs {
		specs[i] = admin.TopicSpec{Name: fmt.Sprint("ids-", i), Partitions: 1, ReplicationFactor: 1}
	}
	topics, errs := b.Services().Node.Admin.CreateTopics(t.Context(), specs, true)
	testkit.Must(t, errors.Join(errs...))
	parts := map[int]bool{}
	for _, topic := range topics {
		parts[wire.TopicPart(topic.ID)] = true
	}
	expectText(t, len(parts), "300")
}

func testMonitoring(t *testing.T, b *broker, c *rocketmqtest.Client) {
	runtimeInfo := func() map[string]string {
		var info struct{ Table map[string]string }
		testkit.Must(t, wire.ReadJSON(c.Must(wire.GetBrokerRuntimeInfo, nil).Body, &info))
		return info.Table
	}
	before, err := strconv.Atoi(runtimeInfo()["msgPutTotalTodayNow"])
	testkit.Must(t, err)
	id := c.Send("watched", 0, "first").Text("msgId")
	c.Send("watched", 0, "second")
	c.Must(wire.ConsumerSendBack, nil, bareSendBack("watched", c.Pull("watched", "watched", 0, 1)[0].Position)...)
	for statistic, want := range map[[2]string]string{
		{"TOPIC_PUT_NUMS", "watched"}: "2", {"TOPIC_PUT_SIZE", "watched"}: "11", {"TOPIC_PUT_NUMS", "idle"}: "0",
		{"GROUP_GET_NUMS", "watched@watched"}: "1", {"SNDBCK_PUT_NUMS", "watched@watched"}: "1",
		{"BROKER_PUT_NUMS", wire.Cluster}: strconv.Itoa(before + 2),
	} {
		var stats struct{ StatsDay struct{ Sum int } }
		testkit.Must(t, wire.ReadJSON(c.Must(wire.ViewBrokerStats, nil, wire.Text("statsName", statistic[0]),
			wire.Text("statsKey", statistic[1])).Body, &stats))
		expectText(t, stats.StatsDay.Sum, want)
	}
	info := runtimeInfo()
	for format, names := range exporterFormats {
		for name := range strings.FieldsSeq(names) {
			if !regexp.MustCompile("^" + format + "$").MatchString(info[name]) {
				t.Errorf("rocketmq-exporter cannot parse %s=%q", name, info[name])
			}
		}
	}

	member := b.dial()
	member.Join("member", "watched", wire.Subscription{Topic: "watched"})
	joinProducers(c, "sender")
	for code, part := range map[wire.Code]string{
		wire.GetAllTopicConfigs: `"topicName":"watched"`, wire.GetBrokerConfig: "messageDelayLevel=1d 0s\n",
		wire.GetNameServerConfig: "listenPort=", wire.GetSystemTopics: "TBW102", wire.GetTopicsOfCluster: `"watched"`,
		wire.GetSubscriptionGroup: `"groupName":"watched"`, wire.GetAllProducers: `"producers":[{"clientId":"sender"`,
		wire.GetBrokerConsumeStats: `"totalDiff":2`,
	} {
		expectBody(t, c.Do(code, nil, wire.Text("group", "watched"), wire.Text("cluster", wire.Cluster)), part)
	}
	resent := c.Start(wire.ConsumeMessageDirectly, nil, wire.Text("consumerGroup", "watched"),
		wire.Text("clientId", "member"), wire.Text("msgId", id))
	asked := nextRequest(member)
	expectText(t, bodiesOf(member.Messages(asked)), "[first]")
	member.Answer(asked, wire.Success, []byte("CR_SUCCESS"))
	expectBody(t, c.Await(resent), "CR_SUCCESS")
}

// exporterFormats lists the values of the runtime information that rocketmq-exporter parses without a check.
var exporterFormats = map[string]string{
	`\d+`: `msgPutTotalTodayNow msgGetTotalTodayNow msgPutTotalTodayMorning msgGetTotalTodayMorning
		msgPutTotalYesterdayMorning msgGetTotalYesterdayMorning sendThreadPoolQueueHeadWaitTimeMills
		queryThreadPoolQueueHeadWaitTimeMills pullThreadPoolQueueHeadWaitTimeMills sendThreadPoolQueueSize
		queryThreadPoolQueueSize pullThreadPoolQueueSize sendThreadPoolQueueCapacity queryThreadPoolQueueCapacity
		pullThreadPoolQueueCapacity bootTimestamp commitLogMinOffset commitLogMaxOffset dispatchMaxBuffer
		dispatchBehindBytes brokerVersion pageCacheLockTimeMills getMessageEntireTimeMax putMessageEntireTimeMax
		putMessageTimesTotal putMessageSizeTotal startAcceptSendRequestTimeStamp earliestMessageTimeStamp
		remainTransientStoreBufferNumbs`,
	`[\d.]+`:               "consumeQueueDiskRatio commitLogDiskRatio putMessageAverageSize",
	`[\d.]+ [\d.]+ [\d.]+`: "putTps getMissTps getTransferedTps getTransferredTps getTotalTps getFoundTps",
	`(\[\S+\]:\d+ ?){13}`:  "putMessageDistributeTime",
	`\d+ B`:                "remainHowManyDataToFlush",

	`Total : [\d.]+ GiB, Free : [\d.]+ GiB\.`: "commitLogDirCapacity",
}
