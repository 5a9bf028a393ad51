package kafka

import (
	"reflect"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

// Authorization checks that are specific to one API.

// editResponse registers f to edit the response after the handler has run.
func editResponse[Resp kmsg.Response](q *accessCheck, f func(Resp)) {
	q.after = append(q.after, func(resp kmsg.Response) { f(resp.(Resp)) })
}

func checkMetadata(q *accessCheck) {
	req := q.req.(*kmsg.MetadataRequest)
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		editResponse(q, func(resp *kmsg.MetadataResponse) {
			resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil || !q.canDescribe(aTopic, *t.Topic) })
		})
		return
	}
	creates := q.s.config().AutoCreateTopics() && (req.AllowAutoTopicCreation || req.Version < 4)
	img := q.s.image()
	var refused []kmsg.MetadataResponseTopic
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
		out := kmsg.NewMetadataResponseTopic()
		out.ErrorCode = protocol.TopicAuthorizationFailed
		if t.TopicID != (meta.TopicID{}) || t.Topic == nil {
			known := img.TopicByID(t.TopicID)
			if known == nil || q.may(opDescribe, aTopic, known.Name) {
				return false
			}
			if out.TopicID = t.TopicID; req.Version < 12 {
				out.Topic = new("")
			}
		} else {
			name := *t.Topic
			if q.may(opDescribe, aTopic, name) && (!creates || img.Topic(name) != nil || q.mayCreate(name)) {
				return false
			}
			out.Topic = &name
		}
		q.s.m.failed(out.ErrorCode)
		refused = append(refused, out)
		return true
	})
	if len(req.Topics) == 0 {
		req.Version = max(req.Version, 1) // in version 0 an empty list means all topics
	}
	editResponse(q, func(resp *kmsg.MetadataResponse) { resp.Topics = append(resp.Topics, refused...) })
}

func (q *accessCheck) mayCreate(topic string) bool { return q.may(opCreate, aTopic, topic) }

// mayDeclare checks a new topic that is a queue or a stream, which requires the same permissions as an AMQP
// declaration.
func (q *accessCheck) mayDeclare(t kmsg.CreateTopicsRequestTopic) bool {
	configs := map[string]string{}
	for _, c := range t.Configs {
		if c.Value != nil {
			configs[c.Name] = *c.Value
		}
	}
	queue, err := meta.ParseQueue(t.Topic, configs)
	if err != nil || queue == nil {
		return true // the handler rejects a malformed declaration
	}
	g, id := q.s.guard, q.r.identity
	rights := auth.ToDeclareQueue(queue.VHost, queue.Name, queue.Arguments)
	if _, ok := g.Authorize(id, kmsg.NameForKey(q.req.Key()), rights...); !ok {
		return false
	}

	// Until the rules are migrated, those for the topic's name also apply to the queue.
	return q.s.image().HasScopes() || t.Topic == queue.Key().Resource() || q.may(opAlter, aCluster, auth.ClusterName)
}

// privilegeSettings are the settings with which a user could grant themselves all permissions.
var privilegeSettings = config.PrivilegeSettings()

// checkPrivilegeSettings requires Alter on the cluster for changes to privilegeSettings, as for a change of ACLs. An
// AlterConfigs request replaces all settings, so it also counts as a change if it omits a privilege setting that is
// currently set. Adopting or releasing the topic of the schema registry needs the same permission. So does
// changing ZeroMQ endpoints, which can act as any user.
func checkPrivilegeSettings(q *accessCheck) {
	_, replaces := q.req.(*kmsg.AlterConfigsRequest)
	q.filterList("Resources", "Resources", func(entry reflect.Value) int16 {
		name, configs := entry.FieldByName("ResourceName").String(), entry.FieldByName("Configs")
		touches := false
		switch kmsg.ConfigResourceType(entry.FieldByName("ResourceType").Int()) {
		case kmsg.ConfigResourceTypeTopic:
			t := q.s.image().Topic(name)
			touches = changesRegistryOwner(t, configs) || changesEndpoints(t, configs)
		case kmsg.ConfigResourceTypeBroker:
			touches = replaces && q.s.hasPrivilegeSettings(name)
			for _, c := range configs.Seq2() {
				touches = touches || slices.Contains(privilegeSettings, c.FieldByName("Name").String())
			}
		}
		if !touches || q.may(opAlter, aCluster, auth.ClusterName) {
			return 0
		}
		return protocol.ClusterAuthorizationFailed
	})
}

// changesRegistryOwner reports whether the settings in a request change config.SchemaRegistry of a topic, which may be
// nil. Tools repeat the present value, and a request that omits the setting keeps it.
func changesRegistryOwner(t *meta.Topic, configs reflect.Value) bool {
	for _, c := range configs.Seq2() {
		if c.FieldByName("Name").String() != config.SchemaRegistry {
			continue
		}
		op, value := c.FieldByName("Op"), c.FieldByName("Value").Interface().(*string)
		deletes := op.IsValid() && op.Interface() == kmsg.IncrementalAlterConfigOpDelete
		holds := !deletes && value != nil && config.HoldsRegistry(map[string]string{config.SchemaRegistry: *value})
		if holds != t.HoldsRegistry() {
			return true
		}
	}
	return false
}

// changesEndpoints is like changesRegistryOwner for config.ZeroMQEndpoints. It removes an unchanged value from the
// request, because that value could undo a concurrent change.
func changesEndpoints(t *meta.Topic, configs reflect.Value) bool {
	others := reflect.MakeSlice(configs.Type(), 0, configs.Len())
	for _, c := range configs.Seq2() {
		if c.FieldByName("Name").String() != config.ZeroMQEndpoints {
			others = reflect.Append(others, c)
			continue
		}
		op, value := c.FieldByName("Op"), c.FieldByName("Value").Interface().(*string)
		sets := value != nil && (!op.IsValid() || op.Interface() == kmsg.IncrementalAlterConfigOpSet)
		if t == nil || !sets || *value != t.Configs[config.ZeroMQEndpoints] {
			return true
		}
	}
	configs.Set(others)
	return false
}

// hasPrivilegeSettings reports whether any of privilegeSettings is set for a broker. An empty broker id means the
// cluster-wide settings.
func (s *Server) hasPrivilegeSettings(broker string) bool {
	img := s.image()
	set := img.ClusterConfig
	if broker != "" {
		id, err := strconv.ParseInt(broker, 10, 32)
		if err != nil {
			return false // the handler rejects the id
		}
		set = img.BrokerConfig[int32(id)]
	}
	return slices.ContainsFunc(privilegeSettings, func(name string) bool { _, ok := set[name]; return ok })
}

func checkCreateTopics(q *accessCheck) {
	q.filterList("Topics", "Topics", func(t reflect.Value) int16 {
		topic := t.Interface().(kmsg.CreateTopicsRequestTopic)
		if !q.mayCreate(topic.Topic) || !q.mayDeclare(topic) {
			return protocol.TopicAuthorizationFailed
		}

		// ZeroMQ endpoints can act as any user; see checkPrivilegeSettings.
		hasEndpoints := slices.ContainsFunc(topic.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool {
			return c.Name == config.ZeroMQEndpoints && c.Value != nil && *c.Value != ""
		})
		if hasEndpoints && !q.may(opAlter, aCluster, auth.ClusterName) {
			return protocol.ClusterAuthorizationFailed
		}
		return 0
	})
	editResponse(q, func(resp *kmsg.CreateTopicsResponse) {
		for i := range resp.Topics {
			t := &resp.Topics[i]
			if t.ErrorCode == 0 && !q.s.guard.Allows(q.r.identity, opDescribeConfigs, aTopic, t.Topic) {
				t.NumPartitions, t.ReplicationFactor, t.Configs, t.ConfigErrorCode = -1, -1, nil, protocol.TopicAuthorizationFailed
			}
		}
	})
}

// checkDeleteTopics reveals the name of a topic requested by ID only if the client may describe the topic.
func checkDeleteTopics(q *accessCheck) {
	req := q.req.(*kmsg.DeleteTopicsRequest)
	img := q.s.image()
	var refused []kmsg.DeleteTopicsResponseTopic
	may := func(name string) bool { return q.may(opDelete, aTopic, name) }
	refuse := func(name *string, id meta.TopicID) bool {
		out := kmsg.NewDeleteTopicsResponseTopic()
		out.Topic, out.TopicID, out.ErrorCode = name, id, protocol.TopicAuthorizationFailed
		q.s.m.failed(out.ErrorCode)
		refused = append(refused, out)
		return true
	}
	req.TopicNames = slices.DeleteFunc(req.TopicNames, func(name string) bool { return !may(name) && refuse(&name, meta.TopicID{}) })
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.DeleteTopicsRequestTopic) bool {
		if t.Topic != nil {
			return !may(*t.Topic) && refuse(t.Topic, t.TopicID)
		}
		known := img.TopicByID(t.TopicID)
		switch {
		case known == nil || may(known.Name):
			return false
		case q.canDescribe(aTopic, known.Name):
			return refuse(&known.Name, t.TopicID)
		}
		return refuse(nil, t.TopicID)
	})
	editResponse(q, func(resp *kmsg.DeleteTopicsResponse) { resp.Topics = append(resp.Topics, refused...) })
}

func checkInitProducerID(q *accessCheck) {
	id := q.req.(*kmsg.InitProducerIDRequest).TransactionalID
	switch {
	case id != nil && !q.may(opWrite, aTxn, *id):
		q.refuse(protocol.TransactionalIDAuthorizationFailed)
	case id == nil && !q.s.guard.AllowsSome(q.r.identity, opWrite, aTopic) && !q.may(opIdempotentWrite, aCluster, auth.ClusterName):
		q.refuse(protocol.ClusterAuthorizationFailed)
	}
}

// checkAddPartitions rejects all partitions of a request if any of them is not authorized. Versions 4 and later are
// inter-broker requests.
func checkAddPartitions(q *accessCheck) {
	req := q.req.(*kmsg.AddPartitionsToTxnRequest)
	if req.Version >= 4 {
		onCluster(opClusterAction).check(q)
		return
	}
	if onTxn(opWrite).check(q); q.done {
		return
	}
	allowed := map[string]bool{}
	for _, t := range req.Topics {
		allowed[t.Topic] = q.may(opWrite, aTopic, t.Topic)
		q.done = q.done || !allowed[t.Topic]
	}
	if !q.done {
		return
	}
	resp := errorResponse(req, protocol.TopicAuthorizationFailed).(*kmsg.AddPartitionsToTxnResponse)
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if allowed[t.Topic] {
				t.Partitions[i].ErrorCode = protocol.OperationNotAttempted
			}
		}
	}
	q.refusal = resp
}

func hideTopicsOfTransactions(q *accessCheck) {
	editResponse(q, func(resp *kmsg.DescribeTransactionsResponse) {
		for i := range resp.TransactionStates {
			t := &resp.TransactionStates[i]
			t.Topics = slices.DeleteFunc(t.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return !q.canDescribe(aTopic, t.Topic)
			})
		}
	})
}

func hideTransactions(q *accessCheck) {
	editResponse(q, func(resp *kmsg.ListTransactionsResponse) {
		resp.TransactionStates = slices.DeleteFunc(resp.TransactionStates, func(t kmsg.ListTransactionsResponseTransactionState) bool {
			return !q.canDescribe(aTxn, t.TransactionalID)
		})
	})
}

func hideGroups(q *accessCheck) {
	editResponse(q, func(resp *kmsg.ListGroupsResponse) {
		if !q.canDescribe(aCluster, auth.ClusterName) {
			resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !q.canDescribe(aGroup, g.Group) })
		}
	})
}

// checkOffsetFetch rejects individual groups and topics. If the request asks for all topics of a group, the response
// omits those that the client may not describe.
func checkOffsetFetch(q *accessCheck) {
	req := q.req.(*kmsg.OffsetFetchRequest)
	if req.Version < 8 {
		if onGroup(opDescribe).check(q); q.done {
			return
		}
		if req.Topics != nil {
			onTopics(opDescribe).check(q)
			return
		}
		editResponse(q, func(resp *kmsg.OffsetFetchResponse) {
			resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return !q.canDescribe(aTopic, t.Topic) })
		})
		return
	}
	q.filterList("Groups", "Groups", func(g reflect.Value) int16 {
		return q.codeFor(opDescribe, aGroup, g.FieldByName("Group").String())
	})
	refused := map[string][]refusedEntry{}
	for i := range req.Groups {
		g := &req.Groups[i]
		if g.Topics == nil {
			continue
		}
		kept, out := q.split(reflect.ValueOf(g.Topics), func(t reflect.Value) int16 {
			if name, known := q.topicName(t); !known || q.may(opDescribe, aTopic, name) {
				return 0
			}
			return protocol.TopicAuthorizationFailed
		})
		g.Topics, refused[g.Group] = kept.Interface().([]kmsg.OffsetFetchRequestGroupTopic), append(refused[g.Group], out...)
	}
	editResponse(q, func(resp *kmsg.OffsetFetchResponse) {
		for i := range resp.Groups {
			g := &resp.Groups[i]
			g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool {
				name, known := q.topicName(reflect.ValueOf(t))
				return g.ErrorCode == 0 && known && !q.canDescribe(aTopic, name)
			})
			if g.ErrorCode == 0 {
				echoEntries(refused[g.Group], reflect.ValueOf(&g.Topics).Elem())
				delete(refused, g.Group)
			}
		}
	})
}

func checkFindCoordinator(q *accessCheck) {
	req := q.req.(*kmsg.FindCoordinatorRequest)
	t := aGroup
	switch req.CoordinatorType {
	case coordinatorOfGroup:
	case coordinatorOfTxn:
		t = aTxn
	default:
		onCluster(opClusterAction).check(q)
		return
	}
	if req.Version >= 4 {
		onNamed("CoordinatorKeys", "Coordinators", t, opDescribe).check(q)
	} else {
		onOne("CoordinatorKey", "", t, opDescribe).check(q)
	}
}

func checkSubscription(q *accessCheck) {
	for _, name := range reflect.ValueOf(q.req).Elem().FieldByName("SubscribedTopicNames").Interface().([]string) {
		if !q.may(opDescribe, aTopic, name) {
			q.refuse(protocol.TopicAuthorizationFailed)
			return
		}
	}
}

const hiddenTopics = "The group has described topic(s) that the client is not authorized to describe."

func hideAssignments(q *accessCheck) {
	editResponse(q, func(resp *kmsg.ConsumerGroupDescribeResponse) {
		for i := range resp.Groups {
			g := &resp.Groups[i]
			if !slices.ContainsFunc(g.Members, func(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool {
				return slices.ContainsFunc(slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions),
					func(t kmsg.AssignmentTopicPartition) bool { return !q.canDescribe(aTopic, t.Topic) })
			}) {
				continue
			}
			g.ErrorCode, g.Members = protocol.TopicAuthorizationFailed, nil
			g.ErrorMessage = new(hiddenTopics)
		}
	})
}
