package rocketmq

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// The files admin_*.go serve mqadmin and the administrative clients. These send most requests to every broker and join
// the responses. Each request is therefore repeatable, covers the whole cluster, and gives all queues one broker name.

// clusterInfo serves GetClusterInfo. Like the route of the cluster's name, it needs no permission.
func (s *Server) clusterInfo(r *request) (reply, error) {
	standard := r.Version >= wire.VersionStandardJSON
	brokers, names := wire.Object{}, []string{}
	for _, b := range s.brokersFor(r.ctx, r.conn) {
		brokers, names = append(brokers, wire.Member{Key: b.Name, Value: b.Data(standard)}), append(names, b.Name)
	}
	return reply{body: wire.JSON(wire.Object{
		{Key: "brokerAddrTable", Value: brokers},
		{Key: "clusterAddrTable", Value: map[string][]string{wire.Cluster: names}},
	})}, nil
}

// brokerConfig serves GetBrokerConfig and GetNameServerConfig. It lists, under RocketMQ's names, the settings that have
// a counterpart in Balsa.
func (s *Server) brokerConfig(r *request) (reply, error) {
	if err := r.authorize(r.onHome(kmsg.ACLOperationDescribeConfigs)); err != nil {
		return reply{}, err
	}
	settings := map[string]any{"listenPort": addressOf(r.conn.nc.LocalAddr()).Port(), "orderMessageEnable": false}
	if r.Code == wire.GetBrokerConfig {
		broker := s.node.Config()
		defaults, _ := config.ResolveTopic(nil, broker) // the result is usable even after an error
		settings = map[string]any{
			"brokerClusterName": wire.Cluster, "brokerName": s.ownName(r), "brokerId": 0,
			"brokerIP1": r.conn.gateway.Addr(), "listenPort": r.conn.gateway.Port(),
			"brokerPermission": wire.PermRead | wire.PermWrite, "aclEnable": r.conn.signed,
			"autoCreateTopicEnable": broker.AutoCreateTopics(), "autoCreateSubscriptionGroup": true,
			"defaultTopicQueueNums": defaultQueues, "enablePropertyFilter": true,
			"maxMessageSize":    defaults.MaxMessageBytes,
			"messageDelayLevel": s.settings.DelayLevelsText, "timerMaxDelaySec": int(message.MaxDelay.Seconds()),
			"maxTransferCountOnMessageInMemory": s.settings.MaxPullMessages,
			"maxTransferBytesOnMessageInMemory": maxPullBytes, "msgTraceTopicName": wire.TraceTopic,
		}
	}
	var body []byte
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		body = fmt.Appendf(body, "%s=%v\n", name, settings[name])
	}
	return reply{body: body}, nil
}

// ownName returns the name that this broker has in the client's routes.
func (s *Server) ownName(r *request) string {
	route := s.brokersFor(r.ctx, r.conn)
	for _, g := range s.o.Gateways {
		if len(route) > 0 && route[0].Address == r.conn.nc.View.Address(g.Address) {
			return s.settings.BrokerName
		}
	}
	return fmt.Sprint(s.settings.BrokerName, "-", s.node.Self())
}

// nameServerSetting serves PutKVConfig, GetKVConfig and DeleteKVConfig. mqadmin uses them to keep the broker names of
// an ordered topic fixed. The queues in Balsa's routes never change their names, so nothing is stored.
func (s *Server) nameServerSetting(r *request) (reply, error) {
	if err := r.authorize(r.onTopic(opDescribe, r.Text("key"))); err != nil {
		return reply{}, err
	}
	switch {
	case r.Code == wire.GetKVConfig:
		return reply{code: wire.QueryNotFound, remark: "the name server has no such setting"}, nil
	case r.Code == wire.PutKVConfig && r.Text("namespace") != "ORDER_TOPIC_CONFIG":
		return reply{}, refuse(wire.RequestNotSupported, "Balsa does not store settings for the name server")
	}
	return reply{}, nil
}
