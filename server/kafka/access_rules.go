package kafka

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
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
			if q.may(opDescribe, aTopic, name) {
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

func checkInitProducerID(q *accessCheck) {
	id := q.req.(*kmsg.InitProducerIDRequest).TransactionalID
	switch {
	case id != nil && !q.may(opWrite, aTxn, *id):
		q.refuse(protocol.TransactionalIDAuthorizationFailed)
	case id == nil && !q.s.guard.AllowsSome(q.r.identity, opWrite, aTopic) &&
		!q.may(opIdempotentWrite, aCluster, q.r.ownCluster()):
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
		if !q.canDescribe(aCluster, q.r.ownCluster()) {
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
	case coordinatorOfShare:
		onCluster(opClusterAction).check(q)
		return
	default: // The handler refuses an unknown type, whatever its keys are.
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
