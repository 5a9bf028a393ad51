package rocketmq

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/members"
)

// leaveTime is how long a member that leaves waits for its last offsets. Clients wait 3 s for the response.
const leaveTime = 2 * time.Second

// heartbeat serves SendHeartbeat. If the client may not join one of its consumer groups, it still joins the others.
func (s *Server) heartbeat(r *request) error {
	var h wire.Heartbeat
	if err := wire.ReadJSON(r.Body, &h); err != nil {
		return err
	}
	err := s.join(r, &h)
	if err == nil {
		r.answer(reply{}, nil)
	}
	return err
}

// join sets the groups of the request's connection, and may change h.
func (s *Server) join(r *request, h *wire.Heartbeat) error {
	if err := s.checkClientID(r, h.ClientID); err != nil {
		return err
	}
	if max(len(h.Consumers), len(h.Producers)) > members.MaxGroups {
		return refuse(wire.SystemError, "a connection can belong to at most %d groups of each kind", members.MaxGroups)
	}
	if size := members.Size(h); size > members.MaxBytes {
		return refuse(wire.SystemError, "the connection's groups and subscriptions need %d bytes, and the limit is %d",
			size, members.MaxBytes)
	}
	if err := s.checkClientIDInCluster(r, h.ClientID); err != nil {
		return err
	}
	var refused error
	h.Consumers = slices.DeleteFunc(h.Consumers, func(c wire.Consumer) bool {
		err := cmp.Or(checkGroup(c.Group), r.authorize(r.onGroup(opRead, c.Group)))
		refused = cmp.Or(refused, err)
		return err != nil
	})
	// Every producer names a group, but only transactions need a permission for it.
	h.Producers = slices.DeleteFunc(h.Producers, func(p wire.Producer) bool { return checkGroup(p.Group) != nil })

	h.ClientID = r.stored(h.ClientID)
	for i := range h.Consumers {
		h.Consumers[i].Group = r.stored(h.Consumers[i].Group)
	}
	for i := range h.Producers {
		h.Producers[i].Group = r.stored(h.Producers[i].Group)
	}
	if !s.members.Heartbeat(r.conn, r.identity.Principal, h) {
		return foreignClientID(meta.PlainName(h.ClientID))
	}
	return refused
}

// unregister serves UnregisterClient. It affects only the request's own connection, so it needs no permission.
func (s *Server) unregister(r *request) (reply, error) {
	group := r.stored(r.Text("consumerGroup"))
	if s.members.Consumes(r.conn, group) {
		// The other members take over at once, possibly through other gateways.
		ctx, cancel := context.WithTimeout(r.ctx, leaveTime)
		defer cancel()
		_ = s.offsets.Flush(ctx, group) // at worst, they repeat some messages
	}
	s.members.Leave(r.conn, group, r.stored(r.Text("producerGroup")))

	r.conn.mu.Lock()
	defer r.conn.mu.Unlock()
	r.conn.firstPop = time.Time{}
	return reply{}, nil
}

// membersChanged tells the members of changed consumer groups to divide their queues again.
func (s *Server) membersChanged(change members.Change) {
	if s.conns.Closing() { // the members are still connected to the other brokers
		return
	}
	for _, group := range change.ConsumerGroups {
		for _, m := range s.members.Consumers(group) {
			m.Conn.notify(wire.NotifyConsumersChanged, nil, wire.Text("consumerGroup", meta.PlainName(group)))
		}
	}
	for _, group := range change.ProducerGroups {
		s.producersChanged(group)
	}
}

// consumerList serves GetConsumerList with the members that any broker knows.
func (s *Server) consumerList(r *request) (reply, error) {
	group := r.Text("consumerGroup")
	if err := cmp.Or(checkGroup(group), r.authorize(r.onGroup(opDescribe, group))); err != nil {
		return reply{}, err
	}
	ids := s.clientIDs(r, group)
	if len(ids) == 0 { // as in RocketMQ; Java's client then keeps its queues
		return reply{}, refuse(wire.SystemError, "the group %q has no members", group)
	}
	return reply{body: wire.JSON(wire.ConsumerList{ClientIDs: ids})}, nil
}

// clientIDs returns the sorted IDs of a group's members.
func (s *Server) clientIDs(r *request, group string) []string {
	ids, _ := s.ownClientIDs(r.ctx, r.stored(group))
	for _, known := range callAll(r.ctx, s, methodClientIDs, r.stored(group)) {
		ids = append(ids, known...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (s *Server) ownClientIDs(_ context.Context, group string) (ids []string, _ error) {
	for _, m := range s.members.Consumers(group) {
		ids = append(ids, meta.PlainName(m.ClientID))
	}
	return ids, nil
}

// checkSubscription serves CheckClientConfig, with which a consumer validates its filter when it starts.
func (s *Server) checkSubscription(r *request) (reply, error) {
	var c wire.ClientConfig
	if err := wire.ReadJSON(r.Body, &c); err != nil {
		return reply{}, err
	}
	if err := r.authorize(r.onGroup(opRead, c.Group)); err != nil {
		return reply{}, err
	}
	_, err := s.filterOf(&c.Subscription)
	return reply{}, err
}

// consumerInfo is a member of a consumer group, as one broker knows it.
type consumerInfo struct {
	Broker   int32         `json:"broker"`
	ClientID string        `json:"client_id"`
	Address  string        `json:"address"`
	Language wire.Language `json:"language"`
	Version  int32         `json:"version"`
	wire.Consumer
}

// ownConsumers returns this broker's members of a consumer group, or of all groups if the name is empty.
func (s *Server) ownConsumers(_ context.Context, group string) (list []consumerInfo, _ error) {
	groups := []string{group}
	if group == "" {
		groups = s.members.ConsumerGroups()
	}
	for _, group := range groups {
		for _, m := range s.members.Consumers(group) {
			_, client := m.Conn.who()
			list = append(list, consumerInfo{
				s.node.Self(), m.ClientID, m.Conn.remote.String(), client.language, client.version, m.Consumer,
			})
		}
	}
	return list, nil
}

// consumersOf returns the members of a consumer group in the whole cluster, or of all groups if the name is empty. They
// are sorted by group and client ID, and each appears once.
func (s *Server) consumersOf(ctx context.Context, group string) (list []consumerInfo) {
	for _, known := range callAll(ctx, s, methodConsumers, group) {
		list = append(list, known...)
	}
	slices.SortFunc(list, func(a, b consumerInfo) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ClientID, b.ClientID),
			cmp.Compare(a.Broker, b.Broker))
	})
	return slices.CompactFunc(list, func(a, b consumerInfo) bool {
		return a.Group == b.Group && a.ClientID == b.ClientID
	})
}
