package kafka

import (
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

// Short names of operations and resources, for the table.
const (
	opRead            = kmsg.ACLOperationRead
	opWrite           = kmsg.ACLOperationWrite
	opAlter           = kmsg.ACLOperationAlter
	opDescribe        = kmsg.ACLOperationDescribe
	opClusterAction   = kmsg.ACLOperationClusterAction
	opDescribeConfigs = kmsg.ACLOperationDescribeConfigs
	opIdempotentWrite = kmsg.ACLOperationIdempotentWrite

	aTopic   = kmsg.ACLResourceTypeTopic
	aGroup   = kmsg.ACLResourceTypeGroup
	aCluster = kmsg.ACLResourceTypeCluster
	aTxn     = kmsg.ACLResourceTypeTransactionalId
)

// accessOf lists the permissions that each API requires, as in Apache Kafka. A test compares the table in
// docs/permissions.md with it.
var accessOf = map[int16][]accessRule{
	protocol.Produce:              {inHandler("Write on each topic; Write on the transactional id, if there is one")},
	protocol.Fetch:                {inHandler("Read on each topic")},
	protocol.ListOffsets:          {onTopics(opDescribe)},
	protocol.Metadata:             {{"Describe on each topic; Create on the cluster or the topic, to create it", checkMetadata}},
	protocol.ApiVersions:          {},
	protocol.SaslHandshake:        {},
	protocol.SaslAuthenticate:     {},
	protocol.DeleteRecords:        {inGateway("Delete on each topic")},
	protocol.InitProducerID:       {{"Write on the transactional id; without one, Write on any topic or IdempotentWrite on the cluster", checkInitProducerID}},
	protocol.WriteTxnMarkers:      {inGateway("Alter or ClusterAction on the cluster")},
	protocol.DescribeProducers:    {onTopics(opRead)},
	protocol.OffsetForLeaderEpoch: {onTopics(opDescribe, auth.Right{Operation: opClusterAction, Type: aCluster, Name: auth.ClusterName})},
	// If the request names no topics, the handler omits those that the client may not describe.
	protocol.DescribeTopicPartitions: {onTopics(opDescribe)},

	protocol.AddPartitionsToTxn:   {{"Write on the transactional id and each topic", checkAddPartitions}},
	protocol.AddOffsetsToTxn:      {onTxn(opWrite), onGroup(opRead)},
	protocol.EndTxn:               {onTxn(opWrite)},
	protocol.DescribeTransactions: {onNamed("TransactionalIDs", "TransactionStates", aTxn, opDescribe), {"Describe on each topic shown", hideTopicsOfTransactions}},
	protocol.ListTransactions:     {{"Describe on each transactional id shown", hideTransactions}},

	protocol.OffsetCommit:           {onGroup(opRead), onTopics(opRead)},
	protocol.OffsetFetch:            {{"Describe on the group and each topic", checkOffsetFetch}},
	protocol.OffsetDelete:           {inGateway("Delete on the group; Read on each topic")},
	protocol.TxnOffsetCommit:        {onTxn(opWrite), onGroup(opRead), onTopics(opRead)},
	protocol.FindCoordinator:        {{"Describe on the group or the transactional id", checkFindCoordinator}},
	protocol.JoinGroup:              {onGroup(opRead)},
	protocol.Heartbeat:              {onGroup(opRead)},
	protocol.LeaveGroup:             {onGroup(opRead)},
	protocol.SyncGroup:              {onGroup(opRead)},
	protocol.DescribeGroups:         {onNamed("Groups", "Groups", aGroup, opDescribe)},
	protocol.ListGroups:             {{"Describe on the cluster, or on each group shown", hideGroups}},
	protocol.DeleteGroups:           {inGateway("Delete on each group")},
	protocol.ConsumerGroupHeartbeat: {onGroup(opRead), {"Describe on each topic", checkSubscription}},
	protocol.ConsumerGroupDescribe:  {onNamed("Groups", "Groups", aGroup, opDescribe), {"Describe on each topic assigned", hideAssignments}},

	protocol.StreamsGroupHeartbeat: {
		onGroup(opRead),
		{"Describe on each topic of the topology", checkTopology},
		inHandler("as for CreateTopics, to create its internal topics"),
	},
	protocol.StreamsGroupDescribe: {
		onNamed("Groups", "Groups", aGroup, opDescribe),
		{"Describe on each topic of the topology", hideTopologies},
	},

	protocol.ShareGroupHeartbeat:  {onShareGroup(opRead), {"Describe on each topic", checkSubscription}},
	protocol.ShareGroupDescribe:   {onNamed("GroupIDs", "Groups", aGroup, opDescribe), {"Describe on each topic assigned", hideShareAssignments}},
	protocol.ShareFetch:           {inHandler("Read on the group; Read on each topic")},
	protocol.ShareAcknowledge:     {inHandler("Read on the group; Read on each topic")},
	protocol.DescribeShareOffsets: {{"Describe on the group and each topic", checkShareOffsets}},
	protocol.AlterShareOffsets:    {inGateway("Read on the group; Read on each topic")},
	protocol.DeleteShareOffsets:   {inGateway("Delete on the group; Read on each topic")},

	protocol.CreateTopics: {
		inGateway("Create on the cluster or the topic"), inHandler("DescribeConfigs on the topic, to see its settings"),
	},
	protocol.DeleteTopics:            {inGateway("Delete on the cluster or the topic")},
	protocol.CreatePartitions:        {inGateway("Alter on each topic")},
	protocol.DescribeConfigs:         {onResources(opDescribeConfigs)},
	protocol.AlterConfigs:            toChangeSettings,
	protocol.IncrementalAlterConfigs: toChangeSettings,

	protocol.DescribeACLs:         {onOwnCluster(opDescribe)},
	protocol.CreateACLs:           {inGateway("Alter on the cluster")},
	protocol.DeleteACLs:           {inGateway("Alter on the cluster")},
	protocol.DescribeUserSCRAM:    {onOwnCluster(opDescribe)},
	protocol.AlterUserSCRAM:       {inGateway("Alter on the cluster")},
	protocol.DescribeClientQuotas: {onOwnCluster(opDescribeConfigs)},
	protocol.AlterClientQuotas:    {inGateway("AlterConfigs on the cluster")},
	protocol.DescribeQuorum:       {onCluster(opDescribe)},
	protocol.UnregisterBroker:     {inGateway("Alter on the cluster")},
	protocol.UpdateFeatures:       {inGateway("Alter on the cluster")},
	protocol.DescribeCluster:      {inHandler("none; Describe on the cluster for Balsa's extra broker details")},
	protocol.DescribeLogDirs:      {onOwnCluster(opDescribe)},
	protocol.AlterReassignments:   {inGateway("Alter on the cluster")},
	protocol.ListReassignments:    {onOwnCluster(opDescribe)},
	protocol.ElectLeaders:         {inGateway("Alter on the cluster")},
	protocol.ListConfigResources:  {onOwnCluster(opDescribeConfigs)},
	protocol.AlterReplicaLogDirs:  {{"Alter on the cluster", checkAlterReplicaLogDirs}},

	protocol.CreateDelegationToken:   {},
	protocol.RenewDelegationToken:    {},
	protocol.ExpireDelegationToken:   {},
	protocol.DescribeDelegationToken: {},
}

var toChangeSettings = []accessRule{
	inGateway("AlterConfigs on the topic, the group or, for other settings, the cluster"),
	inGateway("Alter on the cluster for privileged settings"),
	inGateway("Write on a new dead-letter topic of a group, Create if it is missing, and Read on the group's topics"),
}

// inGateway only documents the permissions of an API that makes changes, which gateway.Admin checks.
func inGateway(needs string) accessRule { return inHandler(needs) }

// inHandler is the rule of an API whose handler does its own authorization.
func inHandler(needs string) accessRule { return accessRule{needs, func(*accessCheck) {}} }

// opName spells an operation as the manual does: DescribeConfigs.
func opName(op kmsg.ACLOperation) string {
	var b strings.Builder
	for word := range strings.SplitSeq(op.String(), "_") {
		b.WriteString(word[:1] + strings.ToLower(word[1:]))
	}
	return b.String()
}

// onCluster requires any one of the operations on the cluster.
func onCluster(ops ...kmsg.ACLOperation) accessRule {
	var rights []auth.Right
	var names []string
	for _, op := range ops {
		rights, names = append(rights, auth.Right{Operation: op, Type: aCluster, Name: auth.ClusterName}), append(names, opName(op))
	}
	return accessRule{strings.Join(names, " or ") + " on the cluster", func(q *accessCheck) {
		if !q.mayAny(rights...) {
			q.refuse(protocol.ClusterAuthorizationFailed)
		}
	}}
}

// onOwnCluster is onCluster for an API whose response is limited to the request's virtual host. The permission on a
// team's cluster is then enough.
func onOwnCluster(op kmsg.ACLOperation) accessRule {
	return accessRule{opName(op) + " on the cluster", func(q *accessCheck) {
		if !q.may(op, aCluster, q.r.ownCluster()) {
			q.refuse(protocol.ClusterAuthorizationFailed)
		}
	}}
}

// ownCluster returns the name of the cluster resource in the request's virtual host.
func (r *requestContext) ownCluster() string { return r.space.Name(auth.ClusterName) }

// onOne requires op on the resource that a field of the request names.
func onOne(field, what string, t kmsg.ACLResourceType, op kmsg.ACLOperation) accessRule {
	return accessRule{opName(op) + " on the " + what, func(q *accessCheck) {
		if !q.may(op, t, reflect.ValueOf(q.req).Elem().FieldByName(field).String()) {
			q.refuse(authorizationFailed(t))
		}
	}}
}

func onGroup(op kmsg.ACLOperation) accessRule { return onOne("Group", "group", aGroup, op) }
func onTxn(op kmsg.ACLOperation) accessRule {
	return onOne("TransactionalID", "transactional id", aTxn, op)
}

// onNamed requires op on each resource in a list of names. For the arguments `list` and `into`, see filterList.
func onNamed(list, into string, t kmsg.ACLResourceType, op kmsg.ACLOperation) accessRule {
	what := map[kmsg.ACLResourceType]string{aGroup: "group", aTxn: "transactional id"}[t]
	return accessRule{opName(op) + " on each " + what, func(q *accessCheck) {
		q.filterList(list, into, func(name reflect.Value) int16 {
			return q.codeFor(op, t, name.String())
		})
	}}
}

// onTopics requires op on each topic. Any of the permissions in the argument `or` is accepted instead. Topics that do
// not exist are checked too, unless they are requested by ID.
func onTopics(op kmsg.ACLOperation, or ...auth.Right) accessRule {
	return accessRule{opName(op) + " on each topic", func(q *accessCheck) {
		q.filterList("Topics", "Topics", func(entry reflect.Value) int16 {
			name, known := q.topicName(entry)
			if !known || q.mayAny(append(slices.Clone(or), auth.OnRecords(op, name))...) {
				return 0
			}
			return protocol.TopicAuthorizationFailed
		})
	}}
}

// onResources requires op on each config resource. Resources other than topics and groups are checked against the
// cluster.
func onResources(op kmsg.ACLOperation) accessRule {
	return accessRule{opName(op) + " on the topic, the group or, for other settings, the cluster", func(q *accessCheck) {
		q.filterList("Resources", "Resources", func(entry reflect.Value) int16 {
			t, name := aCluster, auth.ClusterName
			switch kmsg.ConfigResourceType(entry.FieldByName("ResourceType").Int()) {
			case kmsg.ConfigResourceTypeTopic:
				t, name = aTopic, entry.FieldByName("ResourceName").String()
			case kmsg.ConfigResourceTypeGroupConfig:
				t, name = aGroup, entry.FieldByName("ResourceName").String()
			}
			return q.codeFor(op, t, name)
		})
	}}
}
