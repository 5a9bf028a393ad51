package verify

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestThrottledTimeDoesNotCountTowardPatience(t *testing.T) {
	for throttled, want := range map[time.Duration]error{3 * patience: nil, 2 * quotaPatience: errThrottled} {
		synctest.Test(t, func(t *testing.T) {
			var network kfake.VirtualNetwork
			source, err := kfake.NewCluster(kfake.Ports(9001), kfake.ListenFn(network.Listen), kfake.SeedTopics(1, "t"))
			testkit.Must(t, err)
			defer source.Close()
			cl, err := kgo.NewClient(kgo.SeedBrokers(source.ListenAddrs()...), kgo.Dialer(network.DialContext))
			testkit.Must(t, err)
			defer cl.Close()
			testkit.Must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
			began := time.Now()
			source.ControlKey(kmsg.Fetch.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
				source.KeepControl()
				resp := r.ResponseKind().(*kmsg.FetchResponse)
				resp.ThrottleMillis = 10_000
				return resp, nil, time.Since(began) < throttled || r.(*kmsg.FetchRequest).MaxBytes > 100_000
			})
			p, err := (&cluster{client: cl}).open("t", 0).read(t.Context(), 0)
			if !errors.Is(err, want) || (err == nil && len(p.batches) == 0) {
				t.Errorf("throttled for %s: read %d bytes: %v", throttled, len(p.batches), err)
			}
		})
	}
}
