package rocketmq

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// connection describes a client in the responses to GetConsumerConnections and GetProducerConnections.
type connection struct {
	Address  string `json:"clientAddr"`
	ClientID string `json:"clientId"`
	Language string `json:"language"`
	Version  int32  `json:"version"`
}

// javaConstant returns the name that Java's client has for a constant. Other clients may send its number or spell it
// differently. The result is the first name if the constant is unknown.
func javaConstant(value wire.Enum, names ...string) string {
	for i, name := range names {
		if strings.EqualFold(string(value), name) || string(value) == string(rune('0'+i)) {
			return name
		}
	}
	return names[0]
}

// describeSubscription returns a subscription as Java's client decodes it. mqadmin uses the tags to tell whether a
// group has consumed or skipped a message.
func describeSubscription(sub wire.Subscription) map[string]any {
	tags := []string{}
	if sub.Type != wire.ExpressionSQL && strings.TrimSpace(sub.Expression) != "*" {
		for tag := range strings.SplitSeq(sub.Expression, "||") {
			if tag = strings.TrimSpace(tag); tag != "" {
				tags = append(tags, tag)
			}
		}
	}
	return map[string]any{
		"topic": sub.Topic, "expressionType": cmp.Or(sub.Type, wire.ExpressionTag), "subString": sub.Expression,
		"subVersion": sub.Version, "tagsSet": tags,
	}
}

// consumerConns serves GetConsumerConnections.
func (s *Server) consumerConns(r *request) (reply, error) {
	group := r.Text("consumerGroup")
	if err := cmp.Or(checkGroup(group), r.authorize(r.onGroup(opDescribe, group))); err != nil {
		return reply{}, err
	}
	members := s.consumersOf(r.ctx, r.stored(group))
	if len(members) == 0 {
		return reply{}, refuse(wire.ConsumerNotOnline, "the consumer group %q is not online", group)
	}
	var connections []connection
	subscriptions := map[string]any{}
	for _, m := range members {
		id := meta.PlainName(m.ClientID)
		connections = append(connections, connection{m.Address, id, m.Language.String(), m.Version})
		for _, sub := range m.Subscriptions {
			subscriptions[sub.Topic] = describeSubscription(sub)
		}
	}
	first, model := &members[0], "CLUSTERING"
	if first.Broadcasts() {
		model = "BROADCASTING"
	}
	return reply{body: wire.JSON(map[string]any{
		"connectionSet": connections, "subscriptionTable": subscriptions, "messageModel": model,
		"consumeType": javaConstant(first.ConsumeType, "CONSUME_ACTIVELY", "CONSUME_PASSIVELY"),
		"consumeFromWhere": javaConstant(first.From, "CONSUME_FROM_LAST_OFFSET",
			"CONSUME_FROM_LAST_OFFSET_AND_FROM_MIN_WHEN_BOOT_FIRST", "CONSUME_FROM_MIN_OFFSET",
			"CONSUME_FROM_MAX_OFFSET", "CONSUME_FROM_FIRST_OFFSET", "CONSUME_FROM_TIMESTAMP"),
	})}, nil
}

func (s *Server) ownProducers(_ context.Context, group string) (list []connection, _ error) {
	for _, c := range s.members.Producers(group) {
		if id := s.members.ClientID(c); id != "" {
			_, client := c.who()
			list = append(list,
				connection{c.remote.String(), meta.PlainName(id), client.language.String(), client.version})
		}
	}
	return list, nil
}

// producerConns serves GetProducerConnections. Most producer groups have no ACLs, so it needs a permission on the
// cluster.
func (s *Server) producerConns(r *request) (reply, error) {
	group := r.Text("producerGroup")
	if err := cmp.Or(checkGroup(group), r.authorize(r.onHome(opDescribe))); err != nil {
		return reply{}, err
	}
	var all []connection
	for _, some := range callAll(r.ctx, s, methodProducers, r.stored(group)) {
		all = append(all, some...)
	}
	if len(all) == 0 {
		return reply{}, refuse(wire.SystemError, "the producer group %q is not online", group)
	}
	slices.SortFunc(all, func(a, b connection) int { return cmp.Compare(a.ClientID, b.ClientID) })
	all = slices.CompactFunc(all, func(a, b connection) bool { return a.ClientID == b.ClientID })
	return reply{body: wire.JSON(map[string]any{"connectionSet": all})}, nil
}

// allProducers serves GetAllProducers, with the producers that send heartbeats to this broker.
func (s *Server) allProducers(r *request) (reply, error) {
	if err := r.authorize(r.onHome(opDescribe)); err != nil {
		return reply{}, err
	}
	groups := map[string][]map[string]any{}
	for _, p := range s.members.AllProducers() {
		if !r.owns(p.Group) {
			continue
		}
		_, client := p.Conn.who()
		groups[meta.PlainName(p.Group)] = append(groups[meta.PlainName(p.Group)], map[string]any{
			"clientId": meta.PlainName(p.ClientID), "remoteIP": p.Conn.remote.String(),
			"language": client.language.String(), "version": client.version, "lastUpdateTimestamp": p.Heard.UnixMilli(),
		})
	}
	return reply{body: wire.JSON(map[string]any{"data": groups})}, nil
}

// runningInfo serves GetConsumerRunningInfo by passing the request on to a member of the group. The response has the
// consumer's settings and stack traces, so it needs more than the permission Describe.
func (s *Server) runningInfo(r *request) (reply, error) {
	group := r.Text("consumerGroup")
	if err := cmp.Or(checkGroup(group), r.authorize(r.onGroup(opRead, group))); err != nil {
		return reply{}, err
	}
	return s.askMember(r, nil, wire.Text("jstackEnable", cmp.Or(r.Text("jstackEnable"), "false")))
}

// consumeDirectly serves ConsumeMessageDirectly: it has one member of a group process a stored message. That needs the
// permissions of a send-back.
func (s *Server) consumeDirectly(r *request) (reply, error) {
	group, id := r.Text("consumerGroup"), r.Text("msgId")
	_, position, invalid := wire.ParseMessageID(id)
	err := cmp.Or(checkGroup(group), r.authorize(r.onTopic(opWrite, wire.RetryPrefix+group)), invalid)
	if err != nil {
		return reply{}, err
	}
	body, err := s.viewAt(r, position)
	if err != nil {
		return reply{}, err
	}
	return s.askMember(r, body, wire.Text("msgId", id), wire.Text("brokerName", s.settings.BrokerName))
}

// askMember passes a request on to the member of a group that it names. The request's other fields are left out,
// because they include its signature.
func (s *Server) askMember(r *request, body []byte, fields ...wire.Field) (reply, error) {
	group, id := r.Text("consumerGroup"), r.Text("clientId")
	answer, err := s.askClient(r.ctx, clientRequest{
		ClientID: r.stored(id), Group: r.stored(group), Code: r.Code, Body: body,
		Fields: append(fields, wire.Text("consumerGroup", group), wire.Text("clientId", id)),
	})
	if err == nil && answer.Code != wire.Success {
		err = refuse(wire.SystemError, "the client %.200q has answered: %s", id, answer.Remark)
	}
	return reply{body: answer.Body}, err
}
