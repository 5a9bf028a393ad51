//go:build robustness

package main

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// startShares starts a share group on a new topic. check ends the load, checks its history and deletes the topic. stop
// only ends the load.
func (e *environment) startShares(round int) (check func() error, stop func(), err error) {
	check, stop = func() error { return nil }, func() {}
	if !e.shares {
		return check, stop, nil
	}
	topic := fmt.Sprintf("shared-%d", round)
	if err := e.createTopic(topic, harness.SharePartitions); err != nil {
		return check, stop, err
	}
	load, err := e.c.StartShareLoad(e.timeout(stuckWrites), topic, time.Duration(e.clusters)*25*time.Millisecond, uint64(round))
	if err != nil {
		return check, stop, violated(err, "no share group can begin")
	}
	return func() error {
		written, err := load.Finish(e.timeout(stuckReplica)) // a record may be locked for 30 s
		e.sum.update(func() { e.sum.Acked += written })
		if err != nil {
			return violated(err, "members of a share group saw what they should not")
		}
		return e.deleteTopics(topic)
	}, load.Stop, nil
}
