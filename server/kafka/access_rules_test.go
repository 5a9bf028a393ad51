package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// Settings that grant permissions need more than AlterConfigs. Otherwise a user who may change quotas or timeouts could
// become a super user.
func TestSettingsThatGiveRights(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	_, addr := groupServer(t, nil, withRights(t, &r))
	client := dialRaw(t, addr)
	alter := func(name, value string) int16 {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		res := kmsg.NewIncrementalAlterConfigsRequestResource()
		res.ResourceType = kmsg.ConfigResourceTypeBroker
		res.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}
		req.Resources = append(req.Resources, res)
		return client.ask(req, 1).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
	}
	replaceAll := func() int16 {
		req := kmsg.NewPtrAlterConfigsRequest()
		res := kmsg.NewAlterConfigsRequestResource()
		res.ResourceType = kmsg.ConfigResourceTypeBroker
		req.Resources = append(req.Resources, res)
		return client.ask(req, 2).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode
	}
	r.Only(t, "alter_configs cluster kafka-cluster")
	for name, value := range map[string]string{"super.users": "User:ANONYMOUS", "allow.everyone.if.no.acl.found": "true", "balsa.authorizer.dry.run": "true"} {
		if code := alter(name, value); code != protocol.ClusterAuthorizationFailed {
			t.Errorf("%s: %s", name, protocol.ErrorName(code))
		}
	}
	if code := alter("message.max.bytes", "2000000"); code != 0 {
		t.Errorf("another setting: %s", protocol.ErrorName(code))
	}
	if code := replaceAll(); code != 0 {
		t.Errorf("replacing other settings: %s", protocol.ErrorName(code))
	}
	r.Only(t, "alter_configs cluster kafka-cluster", "alter cluster kafka-cluster")
	if code := alter("super.users", "User:admin"); code != 0 {
		t.Errorf("with Alter: %s", protocol.ErrorName(code))
	}
	r.Only(t, "alter_configs cluster kafka-cluster")
	if code := replaceAll(); code != protocol.ClusterAuthorizationFailed {
		t.Errorf("removing super users: %s", protocol.ErrorName(code))
	}
}

// Creating a queue over Kafka needs the same permissions as over AMQP, on its AMQP name and its dead-letter target.
func TestCreatingQueuesNeedsTheirRights(t *testing.T) {
	t.Parallel()
	var r authtest.Rights
	_, addr := groupServer(t, nil, withRights(t, &r))
	client := dialRaw(t, addr)
	r.Only(t, "create topic mine")
	const refused = protocol.TopicAuthorizationFailed
	for setting, want := range map[string]int16{
		`{"durable":true}`:                 0,
		`{"durable":true,"name":"mine"}`:   0,
		`{"durable":true,"name":"orders"}`: refused,
		`{"durable":true,"vhost":"shop"}`:  refused,
		`{"durable":true,"arguments":{"x-dead-letter-exchange":"","x-dead-letter-routing-key":"orders"}}`: refused,
	} {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.ValidateOnly = true
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "mine", 1, 1
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "balsa.queue", Value: &setting}}
		for name, value := range (&meta.Queue{Durable: true}).TopicConfigs() {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		req.Topics = append(req.Topics, topic)
		if code := client.ask(req, 7).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != want {
			t.Errorf("%s: %s", setting, protocol.ErrorName(code))
		}
	}
}

// Any client can send an operator request, and its path is logged, so the path's length is limited.
func TestOperatorsPathIsBounded(t *testing.T) {
	s := adminServer(t, newMetaNode(1), nil)
	message := "POST /" + strings.Repeat("x", maxOperatorPath) + " HTTP/1.1\r\nHost: any\r\n\r\n"
	if answer := s.operate(&requestContext{ctx: t.Context()}, auth.Identity{}, []byte(message)); !strings.HasPrefix(string(answer), "HTTP/1.1 414 ") {
		t.Errorf("%.100s", answer)
	}
}
