package controller

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
)

// askedContext counts the proposals that are about to be handed to Raft: each asks for its deadline just before.
type askedContext struct {
	context.Context
	asked atomic.Int64
}

func (c *askedContext) Deadline() (time.Time, bool) {
	c.asked.Add(1)
	return c.Context.Deadline()
}

// Even below meta.LightLevel, the commands of one request share writes of the controller's log.
func TestProposeAllSharesWrites(t *testing.T) {
	const topics = 100
	ctx := &askedContext{Context: testContext(t)}
	var writes atomic.Int64
	var watched atomic.Bool
	n, m := newNet(t), members(1)[0]
	b := n.start(m, t.TempDir(), hidden, func(o *Options) {
		o.OnStore = func() {
			if watched.Load() && writes.Add(1) == 1 {
				for ctx.asked.Load() < topics { // the first write is slow: the other proposals wait for it
					runtime.Gosched()
				}
			}
		}
	})
	if err := b.Bootstrap(t.Context(), []Member{m}, "", nil); err != nil {
		t.Fatal(err)
	}
	b.register()
	cmds := make([]meta.Command, topics, topics+2)
	for i := range cmds {
		cmds[i] = topic(fmt.Sprint("topic-", i), 1)
	}
	cmds = append(cmds, nil, topic("elsewhere", 7))
	watched.Store(true)
	errs := b.ProposeAll(ctx, cmds)
	if n := writes.Load(); n > topics/4 {
		t.Errorf("%d commands took %d writes", topics, n)
	}
	for i := range topics {
		if made := b.Image().Topic(fmt.Sprint("topic-", i)); errs[i] != nil || made == nil {
			t.Errorf("command %d: %v, %v", i, made, errs[i])
		}
	}
	if errs[topics] != nil {
		t.Errorf("a command that is none: %v", errs[topics])
	}
	if refused, ok := errors.AsType[*meta.Error](errs[topics+1]); !ok {
		t.Errorf("a topic on an unknown broker: %v", refused)
	}
	if n := b.Image().TopicCount(); n != topics {
		t.Errorf("%d topics", n)
	}
}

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
