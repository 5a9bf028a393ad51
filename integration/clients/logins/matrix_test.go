package logins

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// partitions of each topic: every broker leads one.
const partitions = 3

// conversation is a client that has logged in, produces to a topic (or publishes to a queue) and reads from it. It reconnects by itself.
type conversation interface {
	// say returns when the messages are stored, the first in partition 0, the second in partition 1 and so on.
	say(ctx context.Context, texts []string) error
	// hear returns the next message.
	hear(ctx context.Context) (string, error)
	close()
}

// library is a client library, with the mechanisms that it has.
type library struct {
	mechanisms []mechanism
	missing    func() string // says what to install; nil: nothing
	connect    func(t *testing.T, s *secured, m mechanism, topic string) (conversation, error)
}

var libraries = map[string]library{}

// talk is a conversation that goes on until the test ends.
type talk struct {
	name   string
	rounds atomic.Int64
	done   chan struct{}
	err    error // once done is closed
}

// run says a message to each partition and waits until it has heard all of them, again and again.
func (k *talk) run(ctx context.Context, c conversation) {
	defer close(k.done)
	for tick := time.Tick(250 * time.Millisecond); ctx.Err() == nil; <-tick {
		if k.err = round(ctx, c, k.rounds.Load()); k.err != nil {
			return
		}
		k.rounds.Add(1)
	}
}

func round(ctx context.Context, c conversation, number int64) error {
	var texts []string
	unheard := map[string]bool{}
	for p := range partitions {
		texts = append(texts, fmt.Sprintf("%d/%d", number, p))
		unheard[texts[p]] = true
	}
	if err := c.say(ctx, texts); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	for len(unheard) > 0 {
		text, err := c.hear(ctx)
		if err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		delete(unheard, text)
	}
	return nil
}

// TestLogins has all libraries log in by all their mechanisms at once, over TLS. They produce and consume while a broker is killed, and while the brokers
// restart one after the other. Sessions end after ten seconds, so clients that can log in again on an open connection do so, and the others connect anew.
func TestLogins(t *testing.T) {
	for name, l := range libraries {
		if l.missing == nil {
			continue
		}
		if what := l.missing(); what != "" {
			t.Logf("without %s: %s", name, what)
			delete(libraries, name)
		}
	}
	s := secure(t, 3, "connections.max.reauth.ms=10000")
	var topics []string
	for name, l := range libraries {
		for _, m := range l.mechanisms {
			if name != "pika" {
				topics = append(topics, m.topic(name))
			}
		}
	}
	s.admin(t, "", append([]string{"topic", "create", "--partitions", fmt.Sprint(partitions), "--replication-factor", "3"}, topics...)...)

	ctx, stop := context.WithCancel(t.Context())
	var talks []*talk
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	for name, l := range libraries {
		for _, m := range l.mechanisms {
			c, err := l.connect(t, s, m, m.topic(name))
			if err != nil {
				t.Errorf("%s by %s: %v", name, m, err)
				continue
			}
			k := &talk{name: fmt.Sprintf("%s by %s", name, m), done: make(chan struct{})}
			talks = append(talks, k)
			all.Go(func() {
				defer c.close()
				k.run(ctx, c)
			})
		}
	}
	goOn(t, talks, "after the start")
	for i, n := range s.Nodes {
		if i == 0 {
			testkit.Must(t, n.Kill())
			goOn(t, talks, "without broker 1, which was killed")
		} else {
			testkit.Must(t, n.Stop())
		}
		testkit.Must(t, n.Start())
		ready, cancel := context.WithTimeout(t.Context(), patience)
		err := n.WaitReady(ready)
		cancel()
		testkit.Must(t, err)
		goOn(t, talks, fmt.Sprintf("after the restart of broker %d", n.ID))
	}
}

// goOn waits until each conversation has had a round that began after the call.
func goOn(t *testing.T, talks []*talk, when string) {
	t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	before := map[*talk]int64{}
	for _, k := range talks {
		before[k] = k.rounds.Load()
	}
	for _, k := range talks {
		if err := k.wait(ctx, before[k]+2); err != nil {
			t.Errorf("%s, %s: %v", when, k.name, err)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%s all %d clients go on: %v", when, len(talks), time.Since(began).Round(time.Millisecond))
}

func (k *talk) wait(ctx context.Context, rounds int64) error {
	for k.rounds.Load() < rounds {
		select {
		case <-k.done:
			return errors.Join(errors.New("the client gave up"), k.err)
		case <-ctx.Done():
			return fmt.Errorf("the client hangs in round %d", k.rounds.Load())
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}
