// Package operations has what the commands and the console both compute: the status of a cluster and its diagnosis, plans and their execution,
// the lag of groups and resets of their offsets. It is a client. It knows only what brokers answer, so the rights of its user hold.
package operations

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/api"
)

// Client is an administrative client and the client under it, for requests that it cannot make.
type Client struct {
	*kadm.Client
	Kafka *kgo.Client
	// Patience bounds the wait for an answer that a result can do without. 0: ControllerWait.
	Patience time.Duration
}

// AnyBroker hides the type of a request from kgo, which would wait for the controller, or ask every broker for its part. Any
// broker answers for all, and the controller may be gone.
type AnyBroker struct {
	kmsg.Request
	Within time.Duration // of the work that the request asks for
}

// Timeout has kgo wait for the answer for so much longer.
func (a AnyBroker) Timeout() int32 { return int32(a.Within.Milliseconds()) }

// ControllerWait is how long askController waits for a controller. Other brokers may name one that has just died.
const ControllerWait = 5 * time.Second

// askController sends a read request to the controller, which has the newest metadata. Without a controller any broker answers.
func (a Client) askController(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	short, cancel := context.WithTimeout(ctx, ControllerWait)
	defer cancel()
	known, err := a.Kafka.Request(short, AnyBroker{Request: kmsg.NewPtrDescribeClusterRequest()})
	if err == nil && known.(*kmsg.DescribeClusterResponse).ControllerID >= 0 {
		if resp, err := a.Kafka.Request(short, req); err == nil {
			return resp, nil
		}
	}
	return a.Kafka.Request(ctx, AnyBroker{Request: req})
}

// NewClient makes a Client of a Kafka client, which the caller closes.
func NewClient(cl *kgo.Client) Client { return Client{Client: kadm.NewClient(cl), Kafka: cl} }

// API returns a client for the HTTP API that sends its requests on the Kafka connection.
func (a Client) API() api.Client {
	return api.Tunnel(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		return a.Kafka.Request(ctx, AnyBroker{Request: req, Within: api.Timeout})
	}).Client()
}

func (a Client) patience() time.Duration { return cmp.Or(a.Patience, ControllerWait) }

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
