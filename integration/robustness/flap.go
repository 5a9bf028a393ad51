//go:build robustness

package main

import (
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// flapping counts the leader elections that one cut link caused.
type flapping struct {
	Seconds    float64 `json:"seconds"`
	Partitions int     `json:"partitions"`
	Terms      int     `json:"terms"`
	PerHour    float64 `json:"terms_per_hour"`
}

// maxFlaps is the maximum number of new Raft terms that one cut link may cause in a partition, however long the link
// stays cut. One term starts when the leader moves away, and another when it moves back after the link is restored.
const maxFlaps = 2

// flap cuts one link under load for the given duration, and counts the new Raft terms. The caller must delete the
// topic.
func (e *environment) flap(length time.Duration) error {
	e.topic = "flap"
	e.log("one link is cut for %v", length)
	if err := e.createTopic(e.topic, partitions); err != nil {
		return err
	}
	var err error
	e.load, err = e.c.StartLoad(e.topic, partitions, harness.LoadOptions{Pace: 2 * time.Millisecond})
	if err != nil {
		return err
	}
	defer func() { _ = e.load.Stop(stuckWrites) }()
	if err := e.load.WaitAcks(e.timeout(stuckWrites)); err != nil {
		return violated(err, "a partition takes no writes")
	}
	before, err := e.epochs()
	if err != nil {
		return err
	}
	undo, err := e.net.Apply(e.net.LinkRules(1, 2))
	if err != nil {
		return err
	}
	begin := time.Now()
	e.sleep(length)
	took := time.Since(begin)
	if err := undo(); err != nil {
		return err
	}
	if err := e.load.WaitAcks(e.timeout(stuckWrites)); err != nil {
		return violated(err, "a partition is stuck after a cut link")
	}
	after, err := e.epochs()
	if err != nil {
		return err
	}
	f := &flapping{Seconds: took.Seconds(), Partitions: partitions}
	for p, epoch := range after {
		terms := int(epoch - before[p])
		f.Terms += terms
		if terms > maxFlaps {
			err = violated(nil, "partition %d began %d terms in %v of one cut link", p, terms, took.Round(time.Second))
		}
	}
	f.PerHour = float64(f.Terms) * 3600 / took.Seconds()
	e.sum.update(func() { e.sum.Flap = f })
	e.log("%d terms", f.Terms)
	return err
}

// epochs returns the leader epoch of every partition. It retries until a broker reports a leader.
func (e *environment) epochs() (map[int32]int32, error) {
	out := map[int32]int32{}
	ctx := e.timeout(stuckWrites)
	for p := range int32(partitions) {
		err := harness.Until(ctx, 100*time.Millisecond, "ask for leader epochs", func() error {
			known, err := e.c.Partition(ctx, e.topic, p)
			out[p] = known.LeaderEpoch
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}
