// Package operations implements what the commands and the console share: the status and diagnosis of a cluster,
// reassignment plans and their execution, consumer lag, offset resets, and the administration of ACLs, users and
// queues. It runs as a client, so the brokers enforce its user's permissions.
package operations

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Client is a Kafka admin client, plus the underlying client for requests that kadm does not offer.
type Client struct {
	*kadm.Client
	Kafka *kgo.Client
	// OptionalTimeout bounds the wait for optional parts of a result. The default is ControllerWait.
	OptionalTimeout time.Duration

	seedOnly bool // API asks a seed broker, because another broker is outdated
}

// AnyBroker hides the type of a request from kgo, which would otherwise route it to the controller or split it among
// the brokers. Every Balsa broker can handle the whole request, even while the controller is down.
type AnyBroker struct {
	kmsg.Request
	Within time.Duration // how long the broker may work on the request
}

// Timeout tells kgo how much longer than usual to wait for the response.
func (a AnyBroker) Timeout() int32 { return int32(a.Within.Milliseconds()) }

// askAnyBroker sends a request on which the broker may work until the deadline of ctx.
func (a Client) askAnyBroker(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	request := AnyBroker{Request: req}
	if deadline, ok := ctx.Deadline(); ok {
		request.Within = time.Until(deadline)
	}
	return a.Kafka.Request(ctx, request)
}

// ControllerWait is how long askController waits for the controller. The limit is needed because other brokers may
// still name a controller that has just died.
const ControllerWait = 5 * time.Second

// askController sends a read request to the controller, which has the latest metadata. If that fails, it asks any
// broker.
func (a Client) askController(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	short, cancel := context.WithTimeout(ctx, ControllerWait)
	defer cancel()
	known, err := firstResponse(short, a.Kafka.Request,
		func() kmsg.Request { return kmsg.NewPtrDescribeClusterRequest() })
	if err == nil && known.(*kmsg.DescribeClusterResponse).ControllerID >= 0 {
		if resp, err := a.Kafka.Request(short, req); err == nil {
			return resp, nil
		}
	}
	return a.Kafka.Request(ctx, AnyBroker{Request: req})
}

// awaitController returns the controller. A broker knows none during an election, and just after it has been paused.
func (a Client) awaitController(ctx context.Context) (int32, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	for backoff := (retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}); ; {
		resp, err := req.RequestWith(ctx, a.Kafka)
		if err != nil {
			return -1, err
		}
		if resp.ControllerID >= 0 {
			return resp.ControllerID, nil
		}
		if backoff.Wait(ctx) != nil {
			return -1, errors.New("the cluster has no controller")
		}
	}
}

// firstResponse sends a small read request to any broker. After each second without a response it also asks the next
// broker, so that one frozen broker does not stall the caller. The function build must return a new request each time.
func firstResponse(ctx context.Context, send requestFunc, build func() kmsg.Request) (kmsg.Response, error) {
	const attempts = 3
	type result struct {
		resp kmsg.Response
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, attempts)
	for range attempts {
		req := AnyBroker{Request: build()}
		go func() {
			resp, err := send(ctx, req)
			results <- result{resp, err}
		}()
		select {
		case r := <-results:
			return r.resp, r.err
		case <-time.After(time.Second):
		}
	}
	r := <-results
	return r.resp, r.err
}

// NewClient wraps a Kafka client. The caller remains responsible for closing it.
func NewClient(cl *kgo.Client) Client { return Client{Client: kadm.NewClient(cl), Kafka: cl} }

// API returns a client for the HTTP API that sends its requests on the Kafka connection.
func (a Client) API() api.Client {
	return a.withClientID(api.Tunnel(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		req = AnyBroker{Request: req, Within: api.Timeout}
		if a.seedOnly {
			return a.Kafka.SeedBrokers()[0].RetriableRequest(ctx, req)
		}
		return a.Kafka.Request(ctx, req)
	}).Client())
}

// APIAt is like API().At, but uses the broker's own connection if it can. A connection delivers its responses in order,
// so on a shared one, a request for a frozen broker would hold up those for the others.
func (a Client) APIAt(broker int32) api.Client {
	return api.Tunnel(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		req = AnyBroker{Request: req, Within: api.Timeout}
		resp, err := a.Kafka.Broker(int(broker)).Request(ctx, req)
		if err != nil && ctx.Err() == nil {
			return a.Kafka.Request(ctx, req)
		}
		return resp, err
	}).Client().At(broker)
}

func (a Client) optionalTimeout() time.Duration { return cmp.Or(a.OptionalTimeout, ControllerWait) }

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
