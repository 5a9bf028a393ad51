package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/history"
)

// Client returns a kgo client that is tuned to detect leader changes quickly.
func (c *Cluster) Client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(c.ClientOpts(opts...)...)
}

// ClientOpts returns the options that Client uses, followed by opts.
func (c *Cluster) ClientOpts(opts ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(c.Bootstrap()...),
		kgo.MetadataMinAge(20 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }),
		// The default of 20 retries would be used up before a new controller or coordinator is elected.
		kgo.RequestRetries(10_000),
		kgo.Dialer(c.dial),
		// Without this option, the client treats a broker that dies before its first response as requiring
		// authentication, and gives up.
		kgo.AlwaysRetryEOF(),
	}, opts...)
}

// CreateTopic creates a topic and returns when every partition has a leader.
func (c *Cluster) CreateTopic(ctx context.Context, name string, partitions int32, replicas int16, configs map[string]*string) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	adm.SetTimeoutMillis(60_000)
	var refused error
	err = Until(ctx, 100*time.Millisecond, "create topic "+name, func() error {
		_, err := adm.CreateTopic(ctx, partitions, replicas, configs, name)
		// Retry, because a broker that is briefly unresponsive counts as down, which leaves too few brokers.
		if errors.Is(err, kerr.InvalidReplicationFactor) {
			return err
		}
		refused = err
		return nil
	})
	return errors.Join(err, refused)
}

// ReadAll reads every partition from its start to its high watermark. With kgo.ReadCommitted, also pass
// kgo.KeepControlRecords, because ReadAll stops only when it receives the record at the last offset.
func (c *Cluster) ReadAll(ctx context.Context, topic string, partitions int32, opts ...kgo.Opt) (map[int32][]history.Final, error) {
	cl, err := c.Client()
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	var ends kadm.ListedOffsets
	err = Until(ctx, 20*time.Millisecond, "list end offsets", func() error {
		if ends, err = kadm.NewClient(cl).ListEndOffsets(ctx, topic); err != nil {
			return err
		}
		return ends.Error()
	})
	if err != nil {
		return nil, err
	}
	out := map[int32][]history.Final{}
	from := map[int32]kgo.Offset{}
	var left int
	for p := range partitions {
		if end, _ := ends.Lookup(topic, p); end.Offset > 0 {
			from[p] = kgo.NewOffset().AtStart()
			left++
		}
	}
	if left == 0 {
		return out, nil
	}
	r, err := c.Client(append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))...)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	for left > 0 {
		fs := r.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("read all of %s: %w", topic, err)
		}
		fs.EachRecord(func(rec *kgo.Record) {
			end, _ := ends.Lookup(topic, rec.Partition)
			if rec.Offset < end.Offset {
				out[rec.Partition] = append(out[rec.Partition], history.Final{Offset: rec.Offset, Value: rec.Value, Control: rec.Attrs.IsControl()})
			}
			if rec.Offset == end.Offset-1 {
				left--
			}
		})
	}
	return out, nil
}
