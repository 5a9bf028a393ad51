package zeromq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/queue"
)

// endpoint is a port or a dialled peer of a queue or stream, on this broker.
type endpoint struct {
	config.Endpoint // without its options

	s       *Server
	topicID meta.TopicID
	queue   meta.QueueName // the topic's name in the queue engine

	options         atomic.Pointer[settings]
	drainingSenders atomic.Int64

	// Server.mu guards these fields.
	address string
	denied  error  // why the broker's configuration does not allow the endpoint
	stop    func() // nil unless the broker listens or dials

	mu    sync.Mutex // guards state
	state api.Endpoint
}

// settings are the options of an endpoint that can change while it stays open.
type settings struct {
	confirm   bool
	user      string
	cleartext bool
	noPull    bool
}

var (
	errContested   = errors.New("several topics have this endpoint; remove it and add it again")
	errNoTopic     = errors.New("the topic is deleted, internal or a temporary queue, or another queue has its name")
	errConnections = errors.New("the broker has reached a limit on connections or on their rate")
)

func newEndpoint(s *Server, t *meta.Topic, setting config.Endpoint) *endpoint {
	e := &endpoint{Host: setting.Host, Port: setting.Port, s: s, topicID: t.ID}
	e.queue.VHost, e.queue.Name = meta.SplitQualified(t.Name)
	if t.Queue != nil {
		e.queue = t.Queue.Key()
	}
	e.state = api.Endpoint{Endpoint: e.Name(), Topic: t.Name, Broker: s.Node.Self()}
	e.configure(setting)
	return e
}

// configure applies the options of a setting, and reports whether they have changed. The caller holds Server.mu.
func (e *endpoint) configure(setting config.Endpoint) (changed bool) {
	next := settings{confirm: setting.Confirm, user: setting.User, cleartext: setting.Cleartext, noPull: setting.NoPull}
	previous := e.options.Swap(&next)
	e.address, e.denied = e.s.Node.Config().ZeroMQAddress(setting)

	e.mu.Lock()
	defer e.mu.Unlock()
	e.state.Confirm = setting.Confirm
	e.state.User = setting.User
	e.state.Cleartext = setting.Cleartext
	e.state.Address = e.address
	return previous != nil && *previous != next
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

// principalOf returns the principal of the user that the endpoint names. That can be the login of a member of the team
// that owns the destination. The members of other teams are not considered, because they have no access to it.
func (e *endpoint) principalOf(user string) string {
	if member := meta.Qualify(e.queue.VHost, user); e.s.Node.Image().User(member) != nil {
		user = member
	}
	return "User:" + user
}

// maintain starts or stops listening or dialling. Concurrent changes can give two topics the same endpoint. Neither is
// served then, because messages must not reach the wrong topic. The caller holds Server.mu.
func (e *endpoint) maintain(contested bool) {
	_, err := e.topic()
	if contested {
		err = errContested
	}
	switch err = cmp.Or(e.denied, err, e.checkNeighbours()); {
	case e.s.Node.Departing():
		e.close()
		e.setState(api.EndpointStandby, nil)
	case err != nil:
		e.close()
		e.setState(api.EndpointFailed, err)
	case e.Dials() && !e.mayDial():
		e.close()
		e.setState(api.EndpointStandby, nil)
	case e.stop != nil:
	case e.Dials():
		e.startDialling()
	default:
		e.listen()
	}
}

// checkNeighbours refuses a port that another broker on this machine has registered. While that broker is down, the
// port is free, and taking it would keep the broker from starting. The caller holds Server.mu.
func (e *endpoint) checkNeighbours() error {
	if e.Dials() || e.stop != nil {
		return nil
	}
	_, port, _ := net.SplitHostPort(e.address)
	if id, taken := e.s.Node.Image().NeighbourAt(e.s.Node.Self(), port); taken {
		return fmt.Errorf("the port %s belongs to broker %d", port, id)
	}
	return nil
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
		Login:   requiresLogin(e.s.Node.Image(), e.s.Node.Config()),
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
