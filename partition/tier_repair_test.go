package partition

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/tiered"
)

func TestRuleT3LostObjectKeepsItsSegments(t *testing.T) {
	for _, x := range []struct{ otherLeader, trimmed bool }{{}, {otherLeader: true}, {trimmed: true}} {
		synctest.Test(t, func(t *testing.T) {
			c, s, l := tieredCluster(t, 3)
			c.fill(l, 1, 0, 2)
			c.appendTxn(l, txnBatch(1, 2, 0, 0, "aborted"))
			c.converge()
			testkit.Must(t, c.members[1].p.store.roll()) // inside the first object
			c.mark(l, Marker{ProducerID: 2})
			c.fill(l, 1, 2, 20)
			s.upload(l)
			if x.otherLeader {
				l = c.members[1]
				c.elect(l)
			}
			if x.trimmed {
				_, err := l.p.DeleteRecords(t.Context(), 1)
				testkit.Must(t, err)
			}
			want, lost := answers(t, l.p), l.p.Tier().Objects()[0]
			refused := func(cause error) {
				t.Helper()
				_, err := l.p.Tier().Evict(t.Context(), 1<<40)
				if synctest.Wait(); !errors.Is(err, cause) || l.p.LocalStart() != l.p.LogStart() {
					t.Fatalf("%+v: the eviction gives %v: %+v", x, err, l.p.Status())
				}
			}
			s.faulty.Set(remotetest.Fault{Err: remote.ErrDown})
			refused(remote.ErrDown)
			s.faulty.Set(remotetest.Fault{})
			testkit.Must(t, s.memory.Delete(t.Context(), lost.Key()))
			refused(tiered.ErrDamaged)
			refused(nil) // the damage is known now

			testkit.Must(t, l.p.Tier().Repair(t.Context(), s.faulty, "cluster"))
			renamed := x.otherLeader || x.trimmed
			if got := l.p.Tier().Objects()[0]; (got != lost) != renamed {
				t.Fatalf("%+v: the repair replaced %+v by %+v, want a new name: %t", x, lost, got, renamed)
			}
			s.archive(l)
			c.sameState()
			if got := answers(t, l.p); !slices.Equal(got, want) || len(l.p.Tier().Damage()) > 0 {
				t.Errorf("%+v: the damage is %+v, and reads give %.500s", x, l.p.Tier().Damage(), fmt.Sprint(got))
			}
			c.stopAll()
		})
	}
}

func TestRuleT3NewReplicaCopiesWhatTheStoreLacks(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, s, l := tieredCluster(t, 1)
			c.fill(l, 1, 0, 20)
			s.upload(l)
			lost := l.p.Tier().Objects()[1]
			testkit.Must(t, s.memory.Delete(t.Context(), lost.Key()))
			s.faulty.Set(remotetest.Fault{Hang: hangs})
			synctest.Wait() // checkpoints are written in the background
			m := c.join(l)
			c.converge()
			if m.p.LocalStart() > lost.From {
				t.Errorf("the new replica lacks offset %d: %+v", lost.From, m.p.Status())
			}
			c.stopAll()
		})
	}
}

func TestFutureTimestampDoesNotKeepSegmentsLocal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, l := tieredCluster(t, 1)
		s.configure(func(c *config.Topic) { c.Tier.LocalTime, c.Tier.CopyLagTime = 2*time.Second, time.Second })
		var b record.Builder
		b.Add(time.Now().Add(30*time.Minute).UnixMilli(), nil, []byte("early"))
		c.append(l, b.Build())
		want := wholeLog(t, l.p)
		for range 2 {
			time.Sleep(3 * time.Second)
			_, err := l.p.Retain(t.Context())
			testkit.Must(t, err)
			s.upload(l)
			_, err = l.p.Tier().Evict(t.Context(), 0)
			testkit.Must(t, err)
		}
		if synctest.Wait(); l.p.LocalStart() != 1 || !bytes.Equal(wholeLog(t, l.p), want) {
			t.Errorf("the record is still local: %+v", l.p.Status())
		}
	})
}
