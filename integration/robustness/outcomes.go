//go:build robustness

package main

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// startOutcomes starts the clients that give up early, on a new topic. check ends the load, checks its history and
// deletes the topic. stop only ends the load.
func (e *environment) startOutcomes(round int) (check func() error, stop func(), err error) {
	topic := fmt.Sprintf("outcomes-%d", round)
	if err := e.createTopic(topic, int32(len(e.writers)*harness.WriterPartitions)); err != nil {
		return nil, nil, err
	}
	load, err := e.c.StartOutcomeLoad(topic, e.writers, time.Duration(e.clusters*e.clusters)*20*time.Millisecond)
	if err != nil {
		return nil, nil, err
	}
	if err := load.WaitStored(e.timeout(stuckWrites), 1); err != nil {
		load.Stop()
		return nil, nil, violated(err, "a client cannot write before the first fault")
	}
	return func() error {
		err := load.Finish(e.timeout(stuckWrites))
		e.sum.update(func() {
			e.sum.Operations += load.History.Operations()
			e.sum.Acked += load.History.Count()
		})
		if err != nil {
			return violated(err, "a client reported a wrong outcome in %s", topic)
		}
		return e.deleteTopics(topic)
	}, load.Stop, nil
}
