package operations

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// DefaultMeasure is the default of PlanOptions.Measure.
const DefaultMeasure = 5 * time.Second

// traffic holds bytes, or bytes per second, by TOPIC:PARTITION. It omits partitions without any.
type traffic map[string]api.ReplicaTraffic

// trafficSample holds the counters of one broker.
type trafficSample struct {
	at     time.Time
	counts traffic
}

// measureTraffic returns the rates of all partitions during the period. It fails unless every live broker reports
// them. The default period ends after a second if there is no traffic at all.
func measureTraffic(ctx context.Context, adm Client, period time.Duration) (rates traffic, err error) {
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return nil, err
	}
	first, err := sampleTraffic(ctx, adm, v.Nodes)
	if err != nil {
		return nil, err
	}
	pauses := []time.Duration{period}
	if period == DefaultMeasure {
		pauses = []time.Duration{time.Second, period - time.Second}
	}
	for _, pause := range pauses {
		if err := retry.Sleep(ctx, pause); err != nil {
			return nil, err
		}
		last, err := sampleTraffic(ctx, adm, v.Nodes)
		if err != nil {
			return nil, err
		}
		if rates = ratesBetween(first, last); len(rates) == 0 {
			break
		}
	}
	return rates, nil
}

func ratesBetween(first, last []trafficSample) traffic {
	rates := traffic{}
	for i := range last {
		seconds := last[i].at.Sub(first[i].at).Seconds()
		for name, now := range last[i].counts {
			was, sum := first[i].counts[name], rates[name]
			if now.Written < was.Written || now.Read < was.Read { // The replica was reopened.
				was = api.ReplicaTraffic{}
			}
			sum.Written += int64(float64(now.Written-was.Written) / seconds)
			sum.Read += int64(float64(now.Read-was.Read) / seconds)
			rates[name] = sum
		}
	}
	maps.DeleteFunc(rates, func(_ string, r api.ReplicaTraffic) bool { return r == api.ReplicaTraffic{} })
	return rates
}

// sampleTraffic returns a sample for each broker, which is empty if the broker is down.
func sampleTraffic(ctx context.Context, adm Client, nodes []Node) ([]trafficSample, error) {
	ctx, cancel := adm.optional(ctx)
	defer cancel()
	samples := make([]trafficSample, len(nodes))
	var requests errgroup.Group
	for i, n := range nodes {
		if n.Up {
			requests.Go(func() error {
				counts, err := readTraffic(ctx, adm, n.ID)
				samples[i] = trafficSample{time.Now(), counts}
				return err
			})
		}
	}
	return samples, requests.Wait()
}

func readTraffic(ctx context.Context, adm Client, broker int32) (traffic, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.UnknownTags.Set(api.TrafficTag, nil)
	resp, err := req.RequestWith(ctx, adm.Kafka.Broker(int(broker)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", broker, err)
	}
	if api.TagValue(&resp.UnknownTags, api.TrafficTag) == nil {
		return nil, fmt.Errorf("broker %d runs an older version, or is not Balsa", broker)
	}
	counts := traffic{}
	for _, dir := range resp.Dirs {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				if c, ok := api.DecodeReplicaTraffic(api.TagValue(&p.UnknownTags, api.TrafficTag)); ok {
					counts[fmt.Sprintf("%s:%d", t.Topic, p.Partition)] = c
				}
			}
		}
	}
	return counts, nil
}

func rateText(bytesPerSecond int64) string { return humanize.Bytes(bytesPerSecond) + "/s" }
