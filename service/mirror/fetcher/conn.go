package fetcher

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

const (
	// maxResponseBytes leaves room for the largest batch that a partition stores, which a source sends in spite of the
	// limits of a request.
	maxResponseBytes = 128 << 20
	// lastFetchByName is the last version of Fetch that does not need topic IDs.
	lastFetchByName = 12
)

var (
	errOtherCluster = errors.New("the address belongs to another cluster")
	// errReconnected means that the broker may have restarted, or the topic may have been replaced, since the
	// partitions were checked.
	errReconnected = errors.New("the connection was lost")
)

// newClient returns a client of the source that sends only the requests that it is given.
func (s *source) newClient(more ...kgo.Opt) (*kgo.Client, error) {
	opts, err := s.mirror.Connect()
	if err != nil {
		return nil, err
	}
	own := []kgo.Opt{
		kgo.DisableClientMetrics(), kgo.BrokerMaxReadBytes(maxResponseBytes), kgo.ConnIdleTimeout(5 * time.Minute),
	}
	return kgo.NewClient(slices.Concat(opts, own, more)...)
}

// checkCluster returns an error unless the response comes from the mirror's source (rule M3).
func (s *source) checkCluster(resp *kmsg.MetadataResponse) error {
	var id string
	if resp.ClusterID != nil {
		id = *resp.ClusterID
	}
	if want := s.mirror.ClusterID; id != want {
		return fmt.Errorf("%w: its cluster ID is %q, and the mirror's source has %q", errOtherCluster, id, want)
	}
	return nil
}

// conn sends requests to one broker of the source, one at a time. It returns a response only if the broker has given
// the source's cluster ID since the last connection was opened.
type conn struct {
	source  *source
	client  *kgo.Client
	opened  atomic.Uint64 // counts the connections that the client has opened
	checked uint64        // the value of opened at the last check of the cluster ID
	fetched bool          // a fetch has succeeded, so the client has its connection for fetches
}

func (s *source) newConn(to endpoint) (*conn, error) {
	c := &conn{source: s}
	opts := []kgo.Opt{kgo.SeedBrokers(to.address), kgo.WithHooks(c)}
	if to.byName {
		versions := kversion.Stable()
		versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), lastFetchByName)
		opts = append(opts, kgo.MaxVersions(versions))
	}
	var err error
	c.client, err = s.newClient(opts...)
	return c, err
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (c *conn) OnBrokerConnect(kgo.BrokerMetadata, time.Duration, net.Conn, error) { c.opened.Add(1) }

func (c *conn) request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	broker := c.client.SeedBrokers()[0]
	resp, err := broker.Request(ctx, req)
	if err != nil || c.opened.Load() == c.checked {
		return resp, err
	}
	if req.Key() == kmsg.Fetch.Int16() {
		if c.fetched {
			return nil, errReconnected
		}
		c.fetched = true
	}
	none := kmsg.NewPtrMetadataRequest()
	none.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all topics
	about, err := none.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	c.checked = c.opened.Load()
	return resp, c.source.checkCluster(about)
}
