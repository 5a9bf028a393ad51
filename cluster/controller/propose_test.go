package controller

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
)

// closeContext calls near when a deadline is taken from it for the nth time.
type closeContext struct {
	context.Context
	asked atomic.Int64
	nth   int64
	near  func()
}

func (c *closeContext) Deadline() (time.Time, bool) {
	if c.asked.Add(1) == c.nth {
		c.near()
	}
	return c.Context.Deadline()
}

// A command is done, and its answer is lost. The second attempt is refused. By then the caller's image has what the first one did, so that
// the caller does not take it for refused.
func TestRefusalAfterALostAnswer(t *testing.T) { testbed.Simulate(t, testRefusalAfterALostAnswer) }

func testRefusalAfterALostAnswer(t *testing.T) {
	var slow atomic.Int32
	stored := make(chan struct{})
	store := sync.OnceFunc(func() { close(stored) })
	var attempts atomic.Int64
	bs := startThree(t, func(o *Options) {
		o.OnStore = func() {
			if o.Node == slow.Load() {
				<-stored
			}
		}
		o.forwarded = func(err error) error {
			if o.Node == slow.Load() && attempts.Add(1) == 1 {
				return errors.Join(err, errors.New("the answer is lost"))
			}
			return err
		}
	})
	defer store()
	for _, b := range bs {
		b.register()
	}
	made := bs[0].propose(topic("t", 1, 2, 3)).(*meta.Topic)
	leader := leaderOf(t, bs)
	b := others(bs, leader)[0]
	if err := b.WaitVersion(testContext(t), leader.Image().Version); err != nil {
		t.Fatal(err)
	}
	slow.Store(b.self.Node) // its image is behind until it waits for that
	old := made.Partitions[0].Replicas[0]
	ctx := &closeContext{Context: testContext(t), nth: 3, near: store} // two attempts come before
	_, err := b.Propose(ctx, meta.ReplaceReplica{Topic: made.ID, ID: old.ID, Epoch: made.Partitions[0].Epoch})
	if _, refused := errors.AsType[*meta.Error](err); !refused || attempts.Load() < 2 {
		t.Fatalf("%v after %d attempts", err, attempts.Load())
	}
	_, p, _ := b.Image().Lookup(made.ID, 0)
	if now, _ := p.OnNode(old.Node); now.ID == old.ID {
		t.Error("the image is as if nothing had been done")
	}
}
