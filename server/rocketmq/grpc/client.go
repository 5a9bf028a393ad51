package grpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/members"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
)

const (
	// maxClients limits the clients of one connection. Each has a stream of its own, so more could not work.
	maxClients = maxStreams
	// maxClientID limits the ID of a client.
	maxClientID = 1000
	// maxTopics limits the topics that a client is known to use. It can still use others.
	maxTopics = 1000
)

var errClosing = errors.New("the connection is closing")

// clientKey identifies a client within its connection.
type clientKey struct{ id, user string }

// client is a producer or a consumer. All that it remembers can be learned again from any call, because a client does
// not repeat its settings when it reaches another broker.
type client struct {
	*rocketmq.Link
	key      clientKey
	language string
	admitted atomic.Bool // it has been authenticated before
	unwatch  func() bool

	// waits ends when the client stops, or its connection does.
	waits    context.Context
	endWaits context.CancelFunc

	// conn.mu guards these fields.
	calls int
	used  time.Time

	mu      sync.Mutex                   // guards the following fields
	topics  map[string]wire.Subscription // by name; a producer's have only their names
	stream  *stream                      // its latest stream Telemetry, or nil
	holder  *pop.Holder                  // set for a push consumer
	held    string                       // the group of holder
	attempt string                       // the ID of the last call that has delivered messages
}

// enter returns the client of a call. The caller must call leave.
func (c *conn) enter(header http.Header, user string) (*client, error) {
	key := clientKey{header.Get("X-Mq-Client-Id"), user}
	if key.id == "" || len(key.id) > maxClientID {
		return nil, refuse(messaging.ClientIDRequired, "a client needs an ID of 1 to %d bytes", maxClientID)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	cl := c.clients[key]
	if cl == nil {
		c.forgetSilent()
		if len(c.clients) >= maxClients {
			return nil, refuse(messaging.TooManyRequests, "a connection can have at most %d clients", maxClients)
		}
		if cl = c.newClient(key, header); cl == nil {
			return nil, errClosing
		}
		c.clients[key] = cl
	}
	cl.calls++
	return cl, nil
}

func (c *conn) leave(cl *client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cl.used = time.Now()
	if cl.calls--; cl.calls == 0 && cl.waits.Err() != nil {
		delete(c.clients, cl.key)
		cl.close()
	}
}

// forgetSilent closes the clients that have left without a word. c.mu must be held.
func (c *conn) forgetSilent() {
	for key, cl := range c.clients {
		if cl.calls == 0 && time.Since(cl.used) > members.Timeout {
			delete(c.clients, key)
			cl.close()
		}
	}
}

// newClient returns nil if the broker is stopping.
func (c *conn) newClient(key clientKey, header http.Header) *client {
	cl := &client{key: key, language: header.Get("X-Mq-Language"), topics: map[string]wire.Subscription{}}
	software := fmt.Sprintf("rocketmq-grpc-%.20s %.20s", strings.ToLower(cl.language),
		header.Get("X-Mq-Client-Version"))
	language := wire.LanguageOther
	if cl.language == languageJava {
		language = wire.LanguageJava
	}

	cl.Link = c.s.core.Link(c.nc, rocketmq.LinkOptions{
		ClientID: key.id, Software: strings.TrimSpace(software), Language: language, Check: cl.check,
		Traffic: func() (int64, int64) { return c.socket.received.Load(), c.socket.sent.Load() },
	})
	if cl.Link == nil {
		return nil
	}
	cl.unwatch = context.AfterFunc(cl.Context(), c.stop)
	cl.waits, cl.endWaits = context.WithCancel(c.ctx)
	return cl
}

// The values of the header x-mq-language for which the broker behaves differently.
const (
	languageJava = "JAVA"
	languageNode = "NODE_JS"
)

func (cl *client) close() {
	cl.unwatch()
	cl.endWaits()
	if cl.holder != nil {
		cl.holder.Close()
	}
	cl.Close()
}

// uses notes a topic. A consumer's filter, if it is given, replaces the one that is known.
func (cl *client) uses(topic string, filter *messaging.Filter) {
	const maxShown = 250 // The filter is kept only for tools.
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if _, known := cl.topics[topic]; (known && filter == nil) || (!known && len(cl.topics) >= maxTopics) {
		return
	}

	f := filterOf(filter)
	s := wire.Subscription{Topic: topic, Type: wire.ExpressionTag}
	s.Expression = strings.Clone(f.Expression[:min(len(f.Expression), maxShown)])
	if f.SQL {
		s.Type = wire.ExpressionSQL
	}
	cl.topics[topic] = s
}

// join tells the core about the client's group, or about a producer's topics, for which it then receives checks.
func (cl *client) join(ctx context.Context, kind messaging.ClientType, group string) error {
	cl.mu.Lock()
	topics := slices.Collect(maps.Values(cl.topics))
	if cl.holder != nil {
		cl.holder.Heard()
	}
	cl.mu.Unlock()

	var h wire.Heartbeat
	switch kind {
	case messaging.Producer:
		for _, s := range topics {
			h.Producers = append(h.Producers, wire.Producer{Group: s.Topic})
		}
	case messaging.PushConsumer, messaging.SimpleConsumer:
		if err := checkGroup(group); err != nil {
			return err
		}
		h.Consumers = []wire.Consumer{{
			Group: group, ConsumeType: "CONSUME_POP", MessageModel: "CLUSTERING", From: "CONSUME_FROM_LAST_OFFSET",
			Subscriptions: topics,
		}}
	default:
		return refuse(messaging.UnrecognizedClientType, "Balsa supports producers, push consumers and simple consumers")
	}

	// A push consumer that has come from another broker may be too busy to receive, and must still keep its messages.
	err := cl.Join(ctx, h)
	if err == nil && kind == messaging.PushConsumer {
		cl.hold(ctx, group)
	}
	return err
}

// hold returns the client's registration as a push consumer.
func (cl *client) hold(ctx context.Context, group string) *pop.Holder {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.held != group {
		if cl.holder != nil {
			cl.holder.Close()
		}
		cl.holder, cl.held = cl.Hold(ctx, group), group
	}
	return cl.holder
}

// heartbeat serves Heartbeat.
func (x *call) heartbeat(r *messaging.HeartbeatRequest) (messaging.Payload, error) {
	kind := r.ClientType
	if kind == 0 && r.Group.Text() == "" { // Some producers send an empty request.
		kind = messaging.Producer
	}
	return &messaging.StatusResponse{Status: success}, x.client.join(x.ctx, kind, r.Group.Text())
}

// terminate serves NotifyClientTermination.
func (x *call) terminate(*messaging.NotifyClientTerminationRequest) (messaging.Payload, error) {
	cl := x.client
	cl.endWaits()
	cl.mu.Lock()
	holder := cl.holder
	cl.mu.Unlock()
	if holder != nil {
		holder.Release(x.ctx)
	}
	return &messaging.StatusResponse{Status: success}, cl.Join(x.ctx, wire.Heartbeat{})
}
