package rocketmq_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func (b *broker) change(c meta.Command) {
	b.t.Helper()
	testkit.Must(b.t, b.Services().Node.Metadata.Change(b.t.Context(), c)[0])
}

// member connects the only member of a new team, who has the team's name, and may do everything in it.
func (b *broker) member(team string) *rocketmqtest.Client {
	b.t.Helper()
	b.change(meta.SetVHost{Name: team, Exists: true})
	b.createUser(meta.Qualify(team, team))
	testkit.Must(b.t, b.setSecret(meta.Qualify(team, team), secretOf(team)))

	rule := meta.ACLRule{Principal: "User:" + team, Host: "*", Operation: kmsg.ACLOperationAll, Allow: true}
	everything := meta.Scope{Kind: meta.ScopeVHost, VHost: team, Name: "*"}.Resource()
	cluster := meta.ACLResource{Type: kmsg.ACLResourceTypeCluster, Name: meta.ACLClusterName}
	describe := rule
	describe.Operation = kmsg.ACLOperationDescribe
	b.change(meta.SetACLs{Add: []meta.ACL{
		meta.ACL{ACLResource: everything, ACLRule: rule}.Qualified(team),
		meta.ACL{ACLResource: cluster, ACLRule: describe}.Qualified(team),
	}})

	c := b.dial()
	c.Sign(team, secretOf(team))
	return c
}

// startTeams returns a broker with clients of the teams shop and pay, and of the default virtual host.
func startTeams(t *testing.T, settings ...string) (*broker, map[string]*rocketmqtest.Client) {
	t.Parallel()
	b := startSecured(t, settings...)
	return b, map[string]*rocketmqtest.Client{"shop": b.member("shop"), "pay": b.member("pay"), "root": b.login("root")}
}

func TestTeamsHaveTheirOwnTopicsGroupsAndOffsets(t *testing.T) {
	b, clients := startTeams(t, "balsa.rocketmq.unsigned.routes.enable=true")
	b.createTopic("shop.orders", 1) // AMQP clients of shop would see it as orders
	ends := map[string]int64{"shop": 1, "pay": 2, "root": 3}
	for team, c := range clients {
		for range ends[team] {
			c.Send("orders", 0, team, "KEYS", "k")
		}
		c.Send("eu%orders", 0, team)
		c.Send("only-"+team, 0, team)
		c.Join("10.0.0.1@1", "g", wire.Subscription{Topic: "orders", Expression: "*"})
		c.Must(wire.UpdateConsumerOffset, nil,
			rocketmqtest.QueueFields("g", "orders", 0, wire.Int("commitOffset", ends[team]))...)
		expectText(t, lock(t, c, "holder-"+team, 0), "[0]")
	}

	group, topic := wire.Text("consumerGroup", "g"), wire.Text("topic", "orders")
	for team, c := range clients {
		want := "[" + strings.TrimSpace(strings.Repeat(team+" ", int(ends[team]))) + "]"
		expectText(t, bodiesOf(c.Pull("g", "orders", 0, 0)), want)
		expectText(t, query(t, []*rocketmqtest.Client{c}, "orders", "k"), want)
		expectText(t, bodiesOf(c.Pull("g", "eu%orders", 0, 0)), "["+team+"]")
		committed := c.Must(wire.QueryConsumerOffset, nil, rocketmqtest.QueueFields("g", "orders", 0)...)
		expectText(t, committed.Int("offset"), fmt.Sprint(ends[team]))
		expectText(t, c.Await(c.Requests).Text("consumerGroup"), "g")
		expectText(t, string(c.Must(wire.GetConsumerList, nil, group).Body), `{"consumerIdList":["10.0.0.1@1"]}`)
		expectText(t, string(c.Must(wire.QueryTopicConsumers, nil, topic).Body), `{"groupList":["g"]}`)
		expectBody(t, c.Must(wire.GetConsumerConnections, nil, group), `"clientId":"10.0.0.1@1"`)
		expectBody(t, c.Must(wire.GetConsumeStats, nil, group), fmt.Sprintf(`"consumerOffset":%d`, ends[team]))
		expectBody(t, c.Must(wire.ViewBrokerStats, nil, wire.Text("statsName", "TOPIC_PUT_NUMS"),
			wire.Text("statsKey", "orders")), fmt.Sprintf(`"sum":%d`, ends[team]))
	}
	shop, pay, root := clients["shop"], clients["pay"], clients["root"]
	expectText(t, string(shop.Must(wire.GetAllTopics, nil).Body),
		`{"topicList":["%RETRY%g","eu%orders","only-shop","orders"]}`)

	// Other protocols read the same message.
	fetches := b.kafkaClient(kgo.ConsumeTopics("@shop@orders")).PollRecords(t.Context(), 1)
	testkit.Must(t, fetches.Err())
	expectText(t, string(fetches.Records()[0].Value), "shop")

	// Administration stays inside the team.
	shop.Must(wire.InvokeResetOffset, nil, wire.Text("group", "g"), topic, wire.Int("timestamp", 0))
	expectText(t, nextRequest(shop).Text("group"), "g")
	shop.Must(wire.DeleteSubscriptionGroup, nil, wire.Text("groupName", "g"), wire.Text("cleanOffset", "true"))
	shop.Must(wire.DeleteTopicInBroker, nil, topic)
	expectCode(t, shop.Do(wire.GetRoute, nil, topic), wire.TopicNotExist, `"orders"`)
	expectBody(t, pay.Must(wire.GetConsumeStats, nil, group), `"consumerOffset":2`)

	// A third team sees nothing, and neither does a client that does not sign.
	third, position := b.member("third"), pay.Pull("g", "orders", 0, 0)[0].Position
	expectText(t, string(third.Must(wire.GetAllTopics, nil).Body), `{"topicList":[]}`)
	expectBody(t, third.Must(wire.GetSubscriptionGroups, nil), `"subscriptionGroupTable":{}`)
	expectCode(t, third.Do(wire.GetConsumerList, nil, group), wire.SystemError, "no members")
	for _, name := range []string{"orders", "@pay@orders", "shop.orders"} {
		pulled := third.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", name, 0, 0)...)
		expectCode(t, pulled, wire.TopicNotExist, "")
	}
	expectCode(t, third.Do(wire.ViewMessageByID, nil, wire.Int("offset", position)), wire.SystemError, "no message")
	expectCode(t, sendBack(third, "g", "orders", position, -1, 16), wire.SystemError, "no message")
	expectText(t, bodiesOf(pay.Messages(pay.Must(wire.ViewMessageByID, nil, wire.Int("offset", position)))), "[pay]")
	expectText(t, string(b.dial().Must(wire.GetAllTopics, nil).Body),
		`{"topicList":["eu%orders","only-root","orders","shop.orders"]}`)
	expectCode(t, root.Do(wire.SendHeartbeat, rocketmqtest.Heartbeat("@pay@x", "g")), wire.NoPermission, "@VHOST@")
	expectCode(t, root.Do(wire.SendHeartbeat, rocketmqtest.Heartbeat("x", "@pay@g")), wire.NoPermission, "@VHOST@")
}

func TestTeamsHaveTheirOwnRetriesDelaysAndTransactions(t *testing.T) {
	b, clients := startTeams(t)
	for team, c := range clients {
		c.Send("orders", 0, team)
		position := c.Pull("g", "orders", 0, 0)[0].Position
		expectCode(t, sendBack(c, "g", "orders", position, 1, 16), wire.Success, "")
		expectCode(t, sendBack(c, "g", "orders", position, -1, 16), wire.Success, "")
		c.Send("orders", 1, team, "TIMER_DELAY_MS", "100")
		expectCode(t, sendHalf(c, "orders", 2, "same", checkTime, "1", "team", team), wire.Success, "")
	}
	for team, c := range clients {
		for _, topic := range []string{"%RETRY%g", "%DLQ%g"} {
			copies := c.Pull("g", topic, 0, 0)
			expectText(t, []any{bodiesOf(copies), copies[0].Properties.Text("RETRY_TOPIC")}, "[["+team+"] orders]")
		}
		expectText(t, bodiesOf(c.Pull("g", "orders", 1, 0)), "["+team+"]")

		half := c.Messages(nextRequest(c))[0]
		expectText(t, []any{half.Topic, half.Properties.Text("team"), half.Properties.Text("PGROUP")},
			"[orders "+team+" producers]")
		expectText(t, endOf(c, "orders", 2), "0") // The decisions of the others have not committed it.
		expectCode(t, decide(c, "same", wire.SysCommit), wire.Success, "")
		expectText(t, c.Pull("g", "orders", 2, 0)[0].Properties.Text("team"), team)
	}

	// A deny rule for the group covers its queues in the team, and nowhere else.
	deny := meta.ACL{
		Type: kmsg.ACLResourceTypeGroup, Name: "g", Principal: "User:*", Host: "*", Operation: kmsg.ACLOperationRead,
	}
	b.change(meta.SetACLs{Add: []meta.ACL{deny.Qualified("shop")}})
	pullDead := rocketmqtest.PullFields("other", "%DLQ%g", 0, 0)
	expectCode(t, clients["shop"].Do(wire.PullMessage, nil, pullDead...), wire.NoPermission, `"%DLQ%g"`)
	expectCode(t, clients["pay"].Do(wire.PullMessage, nil, pullDead...), wire.Success, "")
}

func TestRepliesStayInTheirTeam(t *testing.T) {
	b, clients := startTeams(t)
	for _, c := range clients {
		joinProducers(c, "asker")
	}
	fields := rocketmqtest.SendFields(wire.ReplyTopic, 0, "REPLY_TO_CLIENT", "asker")
	for team, c := range clients {
		sent := c.Start(wire.SendReplyMessageV2, []byte(team), fields...)
		push := c.Await(c.Requests)
		expectText(t, string(push.Body), team)
		c.Answer(push, wire.Success, nil)
		expectCode(t, c.Await(sent), wire.Success, "")
		if all := string(c.Must(wire.GetAllProducers, nil).Body); strings.Count(all, `"clientId":"asker"`) != 1 {
			t.Errorf("the producers of %s are %s, want only its own", team, all)
		}
	}

	third := b.member("third")
	expectCode(t, third.Do(wire.SendReplyMessageV2, nil, fields...), wire.SystemError, `"asker" is not connected`)
	expectText(t, string(third.Must(wire.GetAllProducers, nil).Body), `{"data":{}}`)
	fields = rocketmqtest.SendFields(wire.ReplyTopic, 0, "REPLY_TO_CLIENT", "@shop@asker")
	expectCode(t, clients["root"].Do(wire.SendReplyMessageV2, nil, fields...), wire.NoPermission, "@VHOST@")
}

func TestASharedTopicCanOnlyBeRead(t *testing.T) {
	b, clients := startTeams(t)
	shop, pay := clients["shop"], clients["pay"]
	shop.Send("clicks", 0, "click")
	share := meta.Share{Topic: b.Services().Node.Image().Topic("@shop@clicks"), Taker: "pay", Name: "visits"}
	b.change(meta.SetParameters{Changes: append(share.Offer(), share.Take()...)})

	m := pay.Pull("g", "visits", 0, 0)[0]
	expectText(t, []any{m.Topic, string(m.Body)}, "[visits click]")
	expectCode(t, sendBack(pay, "g", "visits", m.Position, -1, 16), wire.Success, "")
	expectText(t, pay.Pull("g", "%DLQ%g", 0, 0)[0].Properties.Text("RETRY_TOPIC"), "visits")

	topic := wire.Text("topic", "visits")
	for _, response := range []*wire.Command{
		pay.Do(wire.SendMessageV2, []byte("forged"), rocketmqtest.SendFields("visits", 0)...),
		pay.Do(wire.UpdateAndCreateTopic, nil, topic, wire.Int("readQueueNums", 8), wire.Int("writeQueueNums", 8)),
		pay.Do(wire.DeleteTopicInBroker, nil, topic),
	} {
		expectCode(t, response, wire.NoPermission, "can only be read")
	}

	b.change(meta.SetParameters{Changes: share.End()})
	pulled := pay.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", "visits", 0, 0)...)
	expectCode(t, pulled, wire.TopicNotExist, "")
}

func TestUnsignedRoutesAreThoseOfTheListenersTeam(t *testing.T) {
	t.Parallel()
	b := startSecured(t, "balsa.rocketmq.unsigned.routes.enable=true", "listener.name.sasl_plaintext.balsa.vhost=shop")
	b.createTopic("outside", 1)
	b.member("shop").Send("orders", 0, "order")
	expectText(t, string(b.dial().Must(wire.GetAllTopics, nil).Body), `{"topicList":["orders"]}`)
	expectText(t, routeOf(t, b.dial(), "orders"), "[balsa 4 4 6]")
}

// mqadmin's clusterList and the monitoring tools fail without the statistics of a whole broker.
func TestATeamsBrokerStatisticsCountOnlyItsOwnTraffic(t *testing.T) {
	b, clients := startTeams(t)
	clients["idle"] = b.member("idle")
	for _, team := range []string{"shop", "pay", "pay", "root"} {
		clients[team].Send("orders", 0, team)
	}
	clients["shop"].Pull("g", "orders", 0, 0)

	for team, want := range map[string]struct{ sent, pulled int }{
		"shop": {1, 1}, "pay": {2, 0}, "idle": {0, 0}, "root": {4, 1},
	} {
		c := clients[team]
		info := c.Must(wire.GetBrokerRuntimeInfo, nil)
		expectBody(t, info, fmt.Sprintf(`"msgPutTotalTodayNow":"%d"`, want.sent))
		expectBody(t, info, fmt.Sprintf(`"msgGetTotalTodayNow":"%d"`, want.pulled))
		for name, sum := range map[string]int{"BROKER_PUT_NUMS": want.sent, "BROKER_GET_NUMS": want.pulled} {
			key := wire.Text("statsKey", wire.Cluster)
			stats := c.Must(wire.ViewBrokerStats, nil, wire.Text("statsName", name), key)
			expectBody(t, stats, fmt.Sprintf(`"sum":%d`, sum))
		}
		if hidesDisk := strings.Contains(string(info.Body), "Total : 0.0 GiB"); hidesDisk != (team != "root") {
			t.Errorf("%s got the runtime information %s, want the disk's size only outside a team", team, info.Body)
		}
	}
}
