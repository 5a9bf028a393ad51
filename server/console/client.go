package console

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/server/kafka"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	// optionalTimeout bounds the wait for the optional parts of a page.
	optionalTimeout = 2 * time.Second
	// metadataAge is how long the client reuses cluster metadata, so that the requests of one page share it. For a
	// large topic, the metadata request is the slowest one.
	metadataAge = 2 * time.Second
	// silencePoll is how often a pending request checks whether its broker has stopped responding.
	silencePoll = 250 * time.Millisecond
	// thisBroker is the placeholder seed address of a client.
	thisBroker = "this-broker:1"
	maxFrame   = 8 << 20
)

// handledLocally lists the requests that any broker can handle. This broker handles them itself, whichever broker the
// Kafka client addressed, so that no page waits for a controller that has just died.
var handledLocally = []kmsg.Key{
	kmsg.ApiVersions, kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeCluster, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.IncrementalAlterConfigs,
	kmsg.ListPartitionReassignments, kmsg.AlterPartitionAssignments, kmsg.DescribeClientQuotas, kmsg.AlterClientQuotas, kmsg.ElectLeaders,
	kmsg.CreatePartitions, kmsg.DescribeACLs, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.DescribeUserSCRAMCredentials, kmsg.AlterUserSCRAMCredentials,
}

// versions limits ApiVersions requests to version 4. Later versions name the broker that they are meant for, so this
// broker would reject such a request when it answers in place of another broker.
var versions = sync.OnceValue(func() *kversion.Versions {
	all := kversion.Tip()
	all.SetMaxKeyVersion(int16(kmsg.ApiVersions), 4)
	return all
})

// client returns an in-process Kafka client that acts with the identity id. Its requests end with ctx. The caller must
// close it.
func (v *visit) client(ctx context.Context, id auth.Identity, opts ...kgo.Opt) (operations.Client, error) {
	r := &relay{ctx: ctx, node: v.c.o.Node(), kafka: v.c.o.Kafka(), from: kafka.Relayed{Client: id, Listener: v.listener().Name}}
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(thisBroker), kgo.Dialer(r.dial), kgo.ClientID("balsa-console"), kgo.DisableClientMetrics(), kgo.MaxVersions(versions()),
		kgo.RequestRetries(2), kgo.RetryBackoffFn(func(int) time.Duration { return 25 * time.Millisecond }), kgo.MetadataMinAge(50 * time.Millisecond),
	}, opts...)...)
	if err != nil {
		return operations.Client{}, err
	}
	adm := operations.NewClient(cl)
	adm.OptionalTimeout = optionalTimeout
	return adm, nil
}

// Client returns an in-process Kafka client that acts for the sender of an HTTP API request. The client's requests
// end with ctx, and the caller must close it.
func (c *Console) Client(ctx context.Context, r *http.Request) (*kgo.Client, error) {
	if c.o.Kafka() == nil {
		return nil, errStarting
	}
	adm, err := (&visit{c: c, r: r}).client(ctx, auth.IdentityOfRequest(r))
	return adm.Kafka, err
}

// listener returns the Kafka listener whose addresses the pages show. It prefers the listener that the most brokers
// have. Among those, it prefers a listener with the host name that the browser used.
func (v *visit) listener() meta.Listener {
	n := v.c.o.Node()
	if n == nil {
		return meta.Listener{}
	}
	brokers, asked := n.Image().Brokers, hostaddr.Name(v.r.Host)
	self := brokers[n.Self()]
	if self == nil || len(self.Listeners) == 0 {
		return meta.Listener{}
	}
	rank := func(l meta.Listener) (rank int) {
		for _, b := range brokers {
			if slices.ContainsFunc(b.Listeners, func(other meta.Listener) bool { return other.Name == l.Name }) {
				rank += 2
			}
		}
		if strings.EqualFold(l.Host, asked) || (hostaddr.IsLoopback(l.Host) && hostaddr.IsLoopback(asked)) {
			rank++
		}
		return rank
	}
	return slices.MaxFunc(self.Listeners, func(a, b meta.Listener) int { return rank(a) - rank(b) })
}

func addressOf(l meta.Listener) string { return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))) }

// complete turns a subcommand into a command line that reaches this broker.
func (v *visit) complete(command string) string {
	command = "balsa " + command
	switch l := v.listener(); {
	case !v.serves():
		return command + " --http " + humanize.Shell(v.origin())
	case addressOf(l) != "127.0.0.1:9092":
		return command + " --brokers " + humanize.Shell(addressOf(l))
	}
	return command
}

// origin returns the address of the HTTP port as the browser used it.
func (v *visit) origin() string {
	if v.r.TLS != nil {
		return "https://" + v.r.Host
	}
	return v.r.Host
}

// command returns a complete command line, quoted for the shell.
func (v *visit) command(verb string, operands []string, flags ...string) string {
	return humanize.Command(v.complete, verb, operands, flags...)
}

// relay passes the requests of one in-process Kafka client to the brokers, and returns their responses. See
// server/kafka/relay.go.
type relay struct {
	ctx   context.Context
	node  *cluster.Node
	kafka *kafka.Server
	from  kafka.Relayed
}

// dial returns one end of a pipe. A goroutine serves the other end until the client closes the connection.
func (r *relay) dial(_ context.Context, _, address string) (net.Conn, error) {
	to, known := r.node.Self(), address == thisBroker
	for id, b := range r.node.Image().Brokers {
		if slices.ContainsFunc(b.Listeners, func(l meta.Listener) bool { return l.Name == r.from.Listener && addressOf(l) == address }) && (!known || id == r.node.Self()) {
			to, known = id, true
		}
	}
	if !known {
		return nil, fmt.Errorf("no broker has the address %s", address)
	}
	client, server := net.Pipe()
	p := &pipe{Conn: client}
	go func() {
		err := r.serve(server, to)
		p.failure.Store(&err)
		_ = server.Close()
	}()
	return p, nil
}

func (r *relay) serve(nc net.Conn, to int32) error {
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(nc, frame); err != nil {
			return err
		}
		size := binary.BigEndian.Uint32(frame)
		if size < 2 || size > maxFrame {
			return operations.Invalid("a request of %d bytes is more than the console sends", size)
		}
		frame = append(frame, make([]byte, size)...)
		if _, err := io.ReadFull(nc, frame[4:]); err != nil {
			return err
		}
		answer, err := r.exchange(to, frame)
		if err != nil {
			return err
		}
		if _, err := nc.Write(answer); err != nil {
			return err
		}
	}
}

// exchange sends one frame to a broker and returns the response. It gives up as soon as that broker is down or
// unresponsive.
func (r *relay) exchange(to int32, frame []byte) ([]byte, error) {
	if to == r.node.Self() || slices.Contains(handledLocally, kmsg.Key(binary.BigEndian.Uint16(frame[4:]))) {
		return r.kafka.Relay(r.ctx, r.node.Self(), r.from, frame)
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	go func() {
		defer cancel()
		for b := r.node.Broker(to); b.Alive && !b.Silent; b = r.node.Broker(to) {
			if retry.Sleep(ctx, silencePoll) != nil {
				return
			}
		}
	}()
	answer, err := r.kafka.Relay(ctx, to, r.from, frame)
	switch {
	case err == nil:
		return answer, nil
	case ctx.Err() != nil:
		return nil, &statusError{http.StatusServiceUnavailable, fmt.Sprintf("broker %d does not answer", to)}
	}
	return nil, &statusError{http.StatusServiceUnavailable, fmt.Sprintf("broker %d does not answer: %v", to, err)}
}

// pipe is the client's end of a connection. Read reports the relay's error instead of EOF.
type pipe struct {
	net.Conn
	failure atomic.Pointer[error]
}

func (p *pipe) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	if why := p.failure.Load(); err != nil && why != nil {
		err = *why
	}
	return n, err
}
