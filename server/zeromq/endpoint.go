package zeromq

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/queue"
)

// endpoint is a port or a dialled peer of a queue or stream, on this broker.
type endpoint struct {
	config.Endpoint
	s       *Server
	topicID meta.TopicID
	queue   meta.QueueName // the topic's name in the queue engine
	address string
	denied  error // why the broker's configuration does not allow the endpoint

	stop func() // nil unless the broker listens or dials; guarded by Server.mu

	mu    sync.Mutex // guards state
	state api.Endpoint
}

var (
	errContested   = errors.New("several topics have this endpoint; remove it and add it again")
	errNoTopic     = errors.New("the topic is deleted, internal or a temporary queue, or another queue has its name")
	errConnections = errors.New("the broker has reached a limit on connections or on their rate")
)

func newEndpoint(s *Server, t *meta.Topic, setting config.Endpoint) *endpoint {
	e := &endpoint{Endpoint: setting, s: s, topicID: t.ID}
	e.queue = meta.QueueName{VHost: meta.DefaultVHost, Name: t.Name}
	if t.Queue != nil {
		e.queue = t.Queue.Key()
	}
	e.address, e.denied = s.Node.Config().ZeroMQAddress(setting)
	e.state = api.Endpoint{
		Endpoint: e.Name(), Topic: t.Name, Confirm: e.Confirm, User: e.User, Broker: s.Node.Self(), Address: e.address,
	}
	return e
}

// topic returns the newest metadata of the destination. Permissions and consumers use its name, so the name must still
// refer to the topic that has the endpoint.
func (e *endpoint) topic() (*meta.Topic, error) {
	t := e.s.Node.Image().Queue(e.queue.VHost, e.queue.Name)
	if t == nil || t.ID != e.topicID || t.Temporary() || strings.HasPrefix(e.queue.Name, queue.ReplyTo) {
		return nil, errNoTopic
	}
	return t, nil
}

// maintain starts or stops listening or dialling. Concurrent changes can give two topics the same endpoint. Neither is
// served then, because messages must not reach the wrong topic. The caller holds Server.mu.
func (e *endpoint) maintain(contested bool) {
	_, err := e.topic()
	if contested {
		err = errContested
	}
	switch err = cmp.Or(e.denied, err); {
	case err != nil:
		e.close()
		e.setState(api.EndpointFailed, err)
	case e.Dials() && !e.leads():
		e.close()
		e.setState(api.EndpointStandby, nil)
	case e.stop != nil:
	case e.Dials():
		e.startDialling()
	default:
		e.listen()
	}
}

// close closes the port, and begins to drain the connections. The caller holds Server.mu.
func (e *endpoint) close() {
	if e.stop != nil {
		e.stop()
		e.stop = nil
	}
}

func (e *endpoint) listen() {
	socket, err := e.s.Listen(e.address)
	if err != nil {
		e.setState(api.EndpointFailed, err)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	port := e.s.Listener.Listen(socket, e.listenerName(), listener.Protocol{
		Login:   true,
		Serve:   func(link *listener.Conn) { _ = serve(ctx, e, link) },
		Refused: func(time.Duration) { e.noteRefused("", errConnections) },
		Failed:  func(err error) { e.noteRefused("", err) },
	})
	e.stop = func() {
		port.Close()
		cancel()
	}
	e.setState(api.EndpointListening, nil)
}

// listenerName has a colon, so that the settings of no configured listener apply.
func (e *endpoint) listenerName() string { return "zeromq:" + e.Name() }
