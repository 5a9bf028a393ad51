package rocketmq

import (
	"iter"
	"sync"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/lock"
)

// This file connects the features that build on sends and pulls: delays, retries, locks, transactions, replies, queries
// and administration.

// FeatureOptions are the options of those features. All are required.
type FeatureOptions struct {
	Locks *lock.Coordinator
	// Committed returns the offsets of the groups that this broker coordinates. See group.Coordinator.Committed.
	Committed func(wanted func(group string) bool) iter.Seq[group.Committed]
}

// features is their state.
type features struct {
	checkers checkers
	// indexing holds the IDs of the topics whose key index this broker is enabling.
	indexing sync.Map
	resets   recentResets
	oldest   oldestMessage
}

// How many requests of one connection may be in progress, for requests that read messages or ask many brokers.
const (
	sendBacksAtOnce = 32
	queriesAtOnce   = 8
)

var featureHandlers = map[wire.Code]handler{
	wire.RecallMessage:      {name: "RecallMessage", serve: (*Server).recall},
	wire.ConsumerSendBack:   {name: "ConsumerSendBack", start: limited(sendBacksAtOnce, (*Server).sendBack)},
	wire.LockBatch:          {name: "LockBatch", start: (*Server).startLock},
	wire.UnlockBatch:        {name: "UnlockBatch", start: (*Server).startUnlock},
	wire.EndTransaction:     {name: "EndTransaction", start: (*Server).endTransaction},
	wire.SendReplyMessage:   {name: "SendReplyMessage", start: (*Server).startReply},
	wire.SendReplyMessageV2: {name: "SendReplyMessage", start: (*Server).startReply},
	wire.QueryMessage:       {name: "QueryMessage", start: limited(queriesAtOnce, (*Server).query)},
	wire.ViewMessageByID:    {name: "ViewMessageByID", start: limited(queriesAtOnce, (*Server).view)},

	wire.GetClusterInfo:       {name: "GetClusterInfo", serve: (*Server).clusterInfo},
	wire.GetBrokerRuntimeInfo: {name: "GetBrokerRuntimeInfo", start: limited(queriesAtOnce, (*Server).runtimeInfo)},
	wire.PutKVConfig:          {name: "PutKVConfig", serve: (*Server).nameServerSetting},
	wire.GetKVConfig:          {name: "GetKVConfig", serve: (*Server).nameServerSetting},
	wire.DeleteKVConfig:       {name: "DeleteKVConfig", serve: (*Server).nameServerSetting},

	wire.UpdateAndCreateTopic:    {name: "UpdateAndCreateTopic", serve: (*Server).updateTopic},
	wire.DeleteTopicInBroker:     {name: "DeleteTopicInBroker", serve: (*Server).deleteTopic},
	wire.DeleteTopicInNameServer: {name: "DeleteTopicInNameServer", serve: (*Server).deleteRoute},
	wire.GetTopicConfig:          {name: "GetTopicConfig", serve: (*Server).topicConfig},
	wire.GetAllTopics:            {name: "GetAllTopics", start: limited(queriesAtOnce, (*Server).topicList)},
	wire.GetTopicStats:           {name: "GetTopicStats", start: limited(queriesAtOnce, (*Server).topicStats)},

	wire.UpdateSubscriptionGroup: {name: "UpdateSubscriptionGroup", serve: (*Server).updateGroup},
	wire.DeleteSubscriptionGroup: {name: "DeleteSubscriptionGroup", serve: (*Server).deleteGroup},
	wire.GetSubscriptionGroups:   {name: "GetSubscriptionGroups", start: limited(queriesAtOnce, (*Server).groupList)},
	wire.QueryTopicConsumers:     {name: "QueryTopicConsumers", start: limited(queriesAtOnce, (*Server).topicGroups)},
	wire.GetConsumeStats:         {name: "GetConsumeStats", start: limited(queriesAtOnce, (*Server).groupProgress)},
	wire.InvokeResetOffset:       {name: "InvokeResetOffset", start: limited(queriesAtOnce, (*Server).resetOffsets)},

	wire.GetConsumerConnections: {name: "GetConsumerConnections", start: limited(queriesAtOnce, (*Server).consumerConns)},
	wire.GetProducerConnections: {name: "GetProducerConnections", start: limited(queriesAtOnce, (*Server).producerConns)},
	wire.GetConsumerRunningInfo: {name: "GetConsumerRunningInfo", start: limited(queriesAtOnce, (*Server).runningInfo)},
}

var monitoringHandlers = map[wire.Code]handler{
	wire.GetBrokerConfig:       {name: "GetBrokerConfig", serve: (*Server).brokerConfig},
	wire.GetNameServerConfig:   {name: "GetNameServerConfig", serve: (*Server).brokerConfig},
	wire.GetSystemTopics:       {name: "GetSystemTopics", serve: (*Server).systemTopics},
	wire.GetBrokerSystemTopics: {name: "GetBrokerSystemTopics", serve: (*Server).systemTopics},
	wire.GetSubscriptionGroup:  {name: "GetSubscriptionGroup", serve: (*Server).groupConfig},
	wire.ViewBrokerStats:       {name: "ViewBrokerStats", serve: (*Server).brokerStats},
	wire.GetAllTopicConfigs:    {name: "GetAllTopicConfigs", start: limited(queriesAtOnce, (*Server).topicConfigs)},
	wire.GetTopicsOfCluster:    {name: "GetTopicsOfCluster", start: limited(queriesAtOnce, (*Server).topicList)},
	wire.GetAllProducers:       {name: "GetAllProducers", start: limited(queriesAtOnce, (*Server).allProducers)},
	wire.GetBrokerConsumeStats: {name: "GetBrokerConsumeStats", start: limited(queriesAtOnce, (*Server).allProgress)},
	wire.ConsumeMessageDirectly: {
		name: "ConsumeMessageDirectly", start: limited(queriesAtOnce, (*Server).consumeDirectly),
	},
}

// limited runs a handler on its own goroutine, like handler.serve. Such a request needs far more memory than its size
// suggests, so the connection is not read while the given number of them are in progress.
func limited(atOnce int, serve func(*Server, *request) (reply, error)) func(*Server, *request) error {
	return func(s *Server, r *request) error {
		r.Command = r.Clone()
		r.charge(r.Size() + maxPendingBytes/atOnce)
		r.run(func() (reply, error) { return serve(s, r) })
		return nil
	}
}

// startFeatures runs in New, before the server receives requests.
func (s *Server) startFeatures() {
	s.features.checkers.wake = make(chan struct{}, 1)
	s.spawn(s.runCheckers)
}
