package partition

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

func appendAsClient(p *Partition, b record.Batch) *Pending {
	return p.AppendFrom(&Sender{}, b, -1, TxnGuard{}, time.Minute)
}

func TestRule27OnlyAnUnsubmittedBatchIsNotStored(t *testing.T) {
	for name, end := range map[string]func(*testCluster, *member){
		"leadership lost": func(*testCluster, *member) {},
		"closed":          (*testCluster).stop,
		"failed": func(_ *testCluster, l *member) {
			l.dead = true
			l.p.life.failStop(errors.New("injected"))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 3)
			c.startAll()
			l := c.leader()
			p := l.p
			for _, f := range c.others(l) {
				c.net.setCut(p.o.Self, f.p.o.Self, true)
			}
			original, retry := appendAsClient(p, batch(1, 5, 0, 0, "a")), appendAsClient(p, batch(1, 5, 0, 0, "a"))
			synctest.Wait()
			end(c, l)
			for _, w := range []*Pending{original, retry} {
				if err := w.Result().Err; err == nil || NotStored(err) {
					t.Errorf("%s: a batch in the log got %v, want an unknown outcome", name, err)
				}
			}
			if err := appendAsClient(p, batch(1, 6, 0, 0, "b")).Result().Err; !NotStored(err) {
				t.Errorf("%s: a later batch got %v, want a rejection", name, err)
			}
			c.stopAll()
		})
	}
}

// Under random cuts and failing writes, every acknowledged batch is in the log, and no rejected one is.
func TestRule27OutcomesAgreeWithTheLog(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			c := newTestCluster(t, 3)
			c.net.delay = func() time.Duration { return 20 * time.Millisecond }
			disks := c.disks()
			c.startAll()
			var sent []*Pending
			for range 8 {
				l, cut, at := c.leader(), rng.IntN(2) == 0, rng.IntN(20)
				setFault := func(on bool) {
					for _, f := range c.others(l) {
						c.net.setCut(l.p.o.Self, f.p.o.Self, on && cut)
					}
					disks[l].SetHook(func(op crashfs.Op, name string) error {
						if on && !cut && op == crashfs.OpWrite && strings.HasSuffix(name, ".log") {
							return syscall.ENOSPC
						}
						return nil
					})
				}
				for i := range 30 {
					setFault(i >= at)
					sent = append(sent, appendAsClient(l.p, batch(1, -1, 0, 0, strconv.Itoa(len(sent)))))
					time.Sleep(time.Duration(rng.IntN(10)) * time.Millisecond)
				}
				sent[len(sent)-1].Result()
				setFault(false)
			}
			time.Sleep(time.Minute)
			stored := map[string]bool{}
			for _, v := range values(t, c.leader().p) {
				_, value, _ := strings.Cut(v, "=")
				stored[value] = true
			}
			for i, w := range sent {
				err, found := w.Result().Err, stored[strconv.Itoa(i)]
				if (err == nil && !found) || (NotStored(err) && found) {
					t.Errorf("seed %d: batch %d got %v; in the log: %v", seed, i, err, found)
				}
			}
			c.stopAll()
		})
	}
}

func TestRule27FullDiskRejectsNoRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.net.delay = func() time.Duration { return 50 * time.Millisecond }
		var full atomic.Bool
		c.mod = func(o *Options) {
			o.DiskFull = func() error {
				if full.Load() {
					return ErrDiskFull
				}
				return nil
			}
		}
		c.startAll()
		p := c.leader().p
		appendAsClient(p, batch(1, 5, 0, 0, "a"))
		full.Store(true)
		for _, original := range []string{"in flight", "stored"} {
			if r := appendAsClient(p, batch(1, 5, 0, 0, "a")).Result(); r.Err != nil || r.BaseOffset != 0 {
				t.Errorf("the retry of a batch that is %s: %+v", original, r)
			}
		}
		if err := appendAsClient(p, batch(1, 5, 0, 1, "b")).Result().Err; !NotStored(err) {
			t.Errorf("a new batch got %v, want a rejection", err)
		}
		c.stopAll()
	})
}

func TestRule27ReusedSequenceIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.net.delay = func() time.Duration { return 50 * time.Millisecond }
		c.startAll()
		l := c.leader()
		expect := func(name string, b record.Batch, want error) {
			if err := appendAsClient(l.p, b).Result().Err; !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", name, err, want)
			}
		}
		appendAsClient(l.p, batch(2, 5, 0, 0, "a"))
		expect("a part of a batch in flight", batch(1, 5, 0, 0, "a"), ErrOverloaded)
		expect("other records than those in flight", batch(2, 5, 0, 0, "b"), ErrOutOfOrderSequence)
		c.converge()
		l = c.others(l)[0]
		c.elect(l)

		anew := record.Builder{HasProducer: true, ProducerID: 5, Codec: record.CodecSnappy}
		anew.Add(7000, nil, []byte("a"))
		anew.Add(9000, nil, []byte("a"))
		expect("the same bytes", batch(2, 5, 0, 0, "a"), nil)
		expect("the same records, encoded anew", anew.Build(), nil)
		expect("some of the same records", batch(1, 5, 0, 1, "a"), ErrDuplicateSequence)
		for count := 1; count <= 3; count++ {
			expect("other records", batch(count, 5, 0, 0, "b"), ErrOutOfOrderSequence)
		}
		expect("the next epoch", batch(1, 5, 1, 0, "b"), nil)
		if got := values(t, l.p); !slices.Equal(got, []string{"0=a", "1=a", "2=b"}) {
			t.Errorf("the log has %q", got)
		}
		c.stopAll()
	})
}
