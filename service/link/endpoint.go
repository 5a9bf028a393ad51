package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/cluster/api"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
	"github.com/balsa-broker/balsa/service/link/definition"
)

const (
	// connectTime bounds dialing and the handshake, and declareTime a declaration.
	connectTime = 10 * time.Second
	declareTime = time.Minute
	// defaultHeartbeat is short, because a source keeps the messages of a lost link until it misses two heartbeats.
	defaultHeartbeat = 10 * time.Second
)

// endpoint connects to one end of a link. It uses the end's URIs in turn.
type endpoint struct {
	s    *Service
	link *spec
	uris []*definition.URI
	turn atomic.Uint32
}

func (e *endpoint) uri() *definition.URI { return e.uris[int(e.turn.Load())%len(e.uris)] }

// tryNext selects the next URI.
func (e *endpoint) tryNext() { e.turn.Add(1) }

// name is the connection's name at both kinds of ends. In this cluster, it is also the client ID for quotas.
func (e *endpoint) name() string {
	id := e.link.id
	if id.Kind == api.LinkMove {
		return moveConnectionPrefix(e.link.cluster) + id.Name
	}
	if id.Upstream == "" {
		return "Shovel " + id.Name
	}
	return fmt.Sprintf("Federation link (upstream: %s, %s: %s)", id.Upstream, id.Kind, id.Name)
}

func (e *endpoint) heartbeat() time.Duration {
	seconds, _ := strconv.Atoi(e.uri().Query.Get("heartbeat")) // 0 if it is absent
	return cmp.Or(time.Duration(seconds)*time.Second, defaultHeartbeat)
}

// dial opens a socket to the current URI.
func (e *endpoint) dial(ctx context.Context) (net.Conn, error) {
	u := e.uri()
	if u.Local {
		return e.s.o.DialLocal(e.link.owner)
	}
	if !u.TLS {
		return e.s.o.Dial(ctx, u.Address())
	}

	settings, err := tlsOf(u)
	if err != nil {
		return nil, err
	}
	socket, err := e.s.o.Dial(ctx, u.Address())
	if err != nil {
		return nil, err
	}
	encrypted := tls.Client(socket, settings)
	if err := encrypted.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, err
	}
	return encrypted, nil
}

// connect opens a connection of AMQP 0-9-1. The options need only the callbacks.
func (e *endpoint) connect(ctx context.Context, o amqpclient.Options) (*amqpclient.Client, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, connectTime, errNoAnswer)
	defer cancel()
	socket, err := e.dial(ctx)
	if err != nil {
		return nil, err
	}

	u := e.uri()
	o.VHost, o.Name, o.Heartbeat = u.VHost, e.name(), e.heartbeat()
	if !u.Local {
		o.User, o.Password, o.External = u.User, u.Password, u.UsesCertificate()
	}
	client, err := amqpclient.New(ctx, socket, o)
	if err != nil && replyCode(err) == 0 {
		err = fmt.Errorf("the handshake of AMQP 0-9-1 has failed; check the port, and whether it needs TLS: %w", err)
	}
	return client, err
}

var errNoAnswer = errors.New("it does not answer")

// connectAndFind connects, and makes sure that a queue or an exchange exists. The method find is its passive
// declaration. If it is missing, the method create declares it, unless that is nil.
//
// The answer is nil if the user may not declare it even passively. Consuming or publishing may still be allowed.
func (e *endpoint) connectAndFind(
	ctx context.Context, o amqpclient.Options, find, create any,
) (_ *amqpclient.Client, answer any, _ error) {
	client, err := e.connect(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	if answer, err = call[any](ctx, client, find); err == nil {
		return client, answer, nil
	}

	// A refusal ends the client's only channel.
	missing := replyCode(err) == wire.NotFound && create != nil
	if !missing && replyCode(err) != wire.AccessRefused {
		return nil, nil, err
	}
	if client, err = e.connect(ctx, o); err != nil || !missing {
		return client, nil, err
	}
	answer, err = call[any](ctx, client, create)
	return client, answer, err
}

// findQueue returns the arguments of connectAndFind for the queue of an end.
func findQueue(e definition.End) (find, create any) {
	find = &wire.QueueDeclare{Queue: e.Queue, Passive: true}
	if e.Predeclared {
		return find, nil
	}
	return find, &wire.QueueDeclare{Queue: e.Queue, Durable: true, Arguments: e.QueueArguments}
}

// call is amqpclient.Call with a time limit. An error ends the connection.
func call[M any](ctx context.Context, client *amqpclient.Client, method any) (M, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, declareTime, errNoAnswer)
	defer cancel()
	return amqpclient.Call[M](ctx, client, method)
}

// replyCode returns the code with which a server has refused something, or 0 for any other error.
func replyCode(err error) uint16 {
	if refusal, ok := errors.AsType[*amqpclient.Error](err); ok {
		return refusal.Code
	}
	return 0
}

// closeClient ends a connection within closeTime, if possible with the closing handshake.
func closeClient(client *amqpclient.Client) {
	defer time.AfterFunc(closeTime, client.Abort).Stop()
	_ = client.Close(context.Background()) // The server handles a lost connection in the same way.
}

// failWhenEnded calls fail with the reason when a connection ends.
func failWhenEnded(client *amqpclient.Client, fail context.CancelCauseFunc) {
	go func() {
		<-client.Ended()
		err := client.Err()
		if errors.Is(err, io.EOF) {
			err = errors.New("the connection was closed")
		}
		fail(err)
	}()
}

// tlsOf returns the TLS settings for a URI. It reads the files each time, so they can be replaced while a link runs.
func tlsOf(u *definition.URI) (*tls.Config, error) {
	file := func(parameter string) clientconf.PEM {
		if !u.Query.Has(parameter) {
			return clientconf.PEM{}
		}
		return clientconf.PEM{Setting: parameter, Path: u.Query.Get(parameter)}
	}
	files := clientconf.Config{CA: file("cacertfile"), Certificate: file("certfile"), Key: file("keyfile")}
	settings, err := files.ForcedTLS()
	if err != nil {
		return nil, err
	}

	settings.ServerName = u.Host
	if name := u.Query.Get("server_name_indication"); name != "" && name != "disable" {
		settings.ServerName = name
	}
	settings.InsecureSkipVerify = u.Query.Get("verify") == "verify_none"
	return settings, nil
}
