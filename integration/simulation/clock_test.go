//go:build linux

package simulation

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
)

// Rule 19: the clock of one broker after the other jumps by ten hours, on a topic that keeps an hour: nothing is deleted,
// and the broker says why. Without the comparison of clocks all but the active segments go.
func TestRule19JumpedClockDeletesNothing(t *testing.T) {
	wholeOnly(t)
	for _, limit := range []string{"300000", "0"} {
		dir := tempDir(t)
		bubble(t, func(t *testing.T) {
			o := Options{Seed: 19, Brokers: 3, Dir: dir, Policy: "fsync"}
			o.Timing.Retention = 10 * time.Second
			c := startCluster(t, o)
			ctx, cancel := context.WithTimeout(t.Context(), recoveryLimit)
			defer cancel()
			n := c.any()
			if err := n.Admin.AlterConfigs(ctx, admin.ResourceBroker, "",
				map[string]*string{"balsa.clock.max.offset.ms": &limit}, false); err != nil {
				t.Fatal(err)
			}
			topics, errs := n.Admin.CreateTopics(ctx, []admin.TopicSpec{{
				Name: "orders", Partitions: 3, ReplicationFactor: 3,
				Configs: map[string]string{"segment.ms": "10000", "retention.ms": "3600000"},
			}}, false)
			if errs[0] != nil {
				t.Fatal(errs[0])
			}
			topic := topics[0]
			load := c.StartLoad(topic, 1, time.Second)
			time.Sleep(2 * time.Minute)
			if err := load.Finish(recoveryLimit); err != nil {
				t.Fatal(err)
			}
			deleted := func() (list []string) {
				for p := range topic.Partitions {
					if _, x, err := c.leading(topic.ID, int32(p)); err != nil || x.LogStart() > 0 {
						list = append(list, fmt.Sprintf("partition %d: %v", p, err))
					}
				}
				return list
			}
			for _, b := range c.Brokers {
				for _, jump := range []time.Duration{10 * time.Hour, -10 * time.Hour} {
					b.skew.Store(int64(jump))
					time.Sleep(time.Minute)
					n, _ := b.Node()
					s := n.Status()
					if (s.ClockErr != nil) != (limit != "0") {
						t.Errorf("broker %d is off by %v, limit %s ms, and says: %v", b.ID, -s.ClockOffset, limit, s.ClockErr)
					}
					b.skew.Store(0)
					time.Sleep(time.Minute)
					if err := n.Status().ClockErr; err != nil {
						t.Errorf("broker %d is right again, and says: %v", b.ID, err)
					}
				}
			}
			if d := deleted(); (len(d) > 0) != (limit == "0") {
				t.Errorf("limit %s ms, deleted: %v", limit, d)
			}
		})
	}
}

// Brokers that start with three different clocks know the time only roughly. Once the clocks are corrected, they must
// find the time again, and messages must expire on time.
func TestTimeRecoversAfterAllClocksHaveDisagreed(t *testing.T) {
	wholeOnly(t)
	o := Options{Seed: 1, Brokers: 3, Dir: tempDir(t), Policy: "fsync", Timing: Slower(10), Sleep: time.Second}
	o.Timing.Retention = time.Minute
	bubble(t, func(t *testing.T) {
		s := scene{startCluster(t, o), t}
		for i, skew := range []time.Duration{9 * time.Minute, -6 * time.Minute, 0} {
			s.must(s.Brokers[i].Kill(false))
			s.Brokers[i].skew.Store(int64(skew))
		}
		for _, b := range s.Brokers {
			s.must(b.Start())
		}
		time.Sleep(10 * time.Minute)
		if now := s.any().MedianTime(); !now.Known || now.Trusted {
			t.Fatalf("the cluster's time is %+v", now)
		}
		s.must(s.Heal())
		s.must(s.CheckRest())
	})
}
