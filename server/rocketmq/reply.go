package rocketmq

import (
	"bytes"
	"context"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// askTime is how long a broker waits for a client's response, as in RocketMQ.
const askTime = 10 * time.Second

// startReply serves SendReplyMessage: it pushes the reply to the client that sent the request, and stores nothing.
func (s *Server) startReply(r *request) error {
	m, err := s.parseSend(r)
	if err != nil {
		return err
	}
	defer m.release()
	return r.writerFor(m.group).PassReply(r.conn.ctx, m.messages, func() error { return s.passReply(r, m) })
}

func (s *Server) passReply(r *request, m *send) error {
	first, now := &m.messages[0], time.Now().UnixMilli()
	to := first.Properties.Text(wire.PropertyReplyTo)
	if to == "" || m.batch {
		return refuse(wire.MessageIllegal, "a reply is a single message with the property %s", wire.PropertyReplyTo)
	}
	if err := checkPlain("client ID", to); err != nil {
		return err
	}

	push := clientRequest{
		ClientID: r.stored(to), Code: wire.PushReplyMessage, Body: bytes.Clone(first.Body),
		Fields: []wire.Field{
			wire.Text("producerGroup", m.group), wire.Text("topic", m.topic), wire.Int("queueId", m.partition),
			wire.Text("defaultTopic", wire.DefaultTopic), wire.Int("defaultTopicQueueNums", m.newPartitions),
			wire.Int("sysFlag", m.sysFlag), wire.Int("flag", first.Flag), wire.Int("reconsumeTimes", first.Retries),
			wire.Text("properties", string(first.Properties.With(wire.PropertyReplyPushed, strconv.FormatInt(now, 10)))),
			wire.Text("bornHost", first.BornHost.String()), wire.Int("bornTimestamp", first.BornTime),
			wire.Text("storeHost", first.StoreHost.String()), wire.Int("storeTimestamp", now),
			wire.Text("unitMode", "false"),
		},
	}
	partition := max(m.partition, 0)
	r.later(func() (reply, error) {
		answer, err := s.pushReply(r.ctx, push)
		if err == nil && answer.Code != wire.Success {
			err = refuse(wire.SystemError, "the client %q has refused the reply: %s", to, answer.Remark)
		}
		return reply{fields: []wire.Field{
			wire.Text("msgId", "0"), wire.Int("queueId", partition), wire.Int("queueOffset", 0),
			wire.Text(wire.PropertyRegion, wire.Region), wire.Text(wire.PropertyTrace, "true"),
		}}, err
	})
	return nil
}

// expectReply remembers the client ID of a message that asks for a reply.
func (r *request) expectReply(m *wire.Message) {
	id := m.Properties.Get(wire.PropertyReplyTo)
	if len(id) == 0 || len(id) > maxClientID {
		return
	}

	// A client repeats its ID in every request.
	if last := r.conn.replyTo.Load(); last != nil && meta.PlainName(*last) == string(id) && r.owns(*last) {
		return
	}
	if text := string(id); checkPlain("client ID", text) == nil {
		r.conn.replyTo.Store(new(r.stored(text)))
	}
}

// pushReply sends a reply to the client that has announced the ID in a heartbeat. The Go client sends requests before
// its first heartbeat, so if no client has announced the ID, the reply goes to a connection that has sent a request
// with it.
func (s *Server) pushReply(ctx context.Context, q clientRequest) (clientResponse, error) {
	node, ok, err := s.findClient(ctx, q)
	if err != nil {
		return clientResponse{}, err
	}
	if !ok {
		q.Unannounced = true
		return s.askClient(ctx, q)
	}
	return s.askClientOf(ctx, node, q)
}

// clientRequest is a request for a client, which may be connected only to another broker.
type clientRequest struct {
	ClientID string `json:"client_id"`
	// Group, if it is set, restricts the request to a connection in that consumer group.
	Group string `json:"group,omitempty"`
	// Unannounced extends the request to a connection that has used the ID only to ask for a reply.
	Unannounced bool         `json:"unannounced,omitempty"`
	Code        wire.Code    `json:"code,omitempty"`
	Fields      []wire.Field `json:"fields,omitempty"`
	Body        []byte       `json:"body,omitempty"`
}

// clientResponse is the client's response.
type clientResponse struct {
	Code   wire.Code `json:"code"`
	Remark string    `json:"remark,omitempty"`
	Body   []byte    `json:"body,omitempty"`
}

// ownClient returns this broker's connection to the client of a request.
func (s *Server) ownClient(q *clientRequest) (*conn, bool) {
	if q.Group == "" {
		if c, ok := s.members.Client(q.ClientID); ok || !q.Unannounced {
			return c, ok
		}
		return s.requester(q.ClientID)
	}
	for _, m := range s.members.Consumers(q.Group) {
		if m.ClientID == q.ClientID {
			return m.Conn, true
		}
	}
	return nil, false
}

// requester returns the newest connection that expects a reply for a client ID.
func (s *Server) requester(id string) (newest *conn, ok bool) {
	for _, c := range s.conns.List() {
		if to := c.replyTo.Load(); to != nil && *to == id && (!ok || c.started.After(newest.started)) {
			newest, ok = c, true
		}
	}
	return newest, ok
}

func (s *Server) hasClient(_ context.Context, q clientRequest) (bool, error) {
	_, ok := s.ownClient(&q)
	return ok, nil
}

func (s *Server) askOwnClient(ctx context.Context, q clientRequest) (clientResponse, error) {
	c, ok := s.ownClient(&q)
	if !ok {
		return clientResponse{}, errUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	response, err := c.ask(ctx, q.Code, q.Body, q.Fields...)
	if err != nil {
		return clientResponse{}, err
	}
	return clientResponse{response.Code, response.Remark, response.Body}, nil
}

// findClient returns a broker that the client of a request is connected to. Clients send heartbeats to all brokers, so
// this broker usually has a connection itself. An error means that it is unknown whether the client is connected.
func (s *Server) findClient(ctx context.Context, q clientRequest) (node int32, ok bool, err error) {
	if _, ok := s.ownClient(&q); ok {
		return s.node.Self(), true, nil
	}
	q.Fields, q.Body = nil, nil
	answers, err := callEvery(ctx, s, methodHasClient, q)
	for node, connected := range answers {
		if connected {
			return node, true, nil
		}
	}
	return 0, false, err
}

// askClient sends a request to a client through any broker that it is connected to.
func (s *Server) askClient(ctx context.Context, q clientRequest) (clientResponse, error) {
	node, ok, err := s.findClient(ctx, q)
	if err != nil {
		return clientResponse{}, err
	}
	if !ok {
		return clientResponse{}, refuse(wire.SystemError, "the client %.200q is not connected",
			meta.PlainName(q.ClientID))
	}
	return s.askClientOf(ctx, node, q)
}

func (s *Server) askClientOf(ctx context.Context, node int32, q clientRequest) (clientResponse, error) {
	if node == s.node.Self() {
		return s.askOwnClient(ctx, q)
	}
	return methodAskClient.Call(ctx, s.node, node, q)
}
