//go:build integration

package planned

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file keeps more tasks in their queue than the PULL workers can buffer.

const (
	// backlogTasks exceeds the buffers of three workers, and what the brokers reserve for them.
	backlogTasks = 9000
	refillTasks  = 500
)

// backlog describes the tasks, which are numbered from 0.
type backlog struct {
	stored int
	closed bool // no further refill begins
}

func taskID(number int) string { return fmt.Sprint("task/", number) }

// keepBacklog refills the queue in the background.
func (s *scene) keepBacklog() {
	producer, err := s.cluster.Client(kgo.DefaultProduceTopic("tasks"))
	testkit.Must(s, err)
	s.background.Go(func() {
		defer producer.Close()
		for s.Context().Err() == nil {
			tasks := s.nextTasks()
			if len(tasks) == 0 {
				_ = retry.Sleep(s.Context(), 50*time.Millisecond) // the loop checks the context
				continue
			}
			if err := producer.ProduceSync(s.Context(), tasks...).FirstErr(); err != nil {
				s.report(fmt.Errorf("refilling the backlog: %w", err))
				return
			}
			s.locked(func() { s.backlog.stored += len(tasks) })
		}
	})
}

// nextTasks returns a refill, or nil if none is needed.
func (s *scene) nextTasks() (tasks []*kgo.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting := s.backlog.stored
	for _, l := range s.links {
		if l.kind == pulls {
			waiting -= len(l.received)
		}
	}
	if s.backlog.closed || waiting >= backlogTasks {
		return nil
	}
	for i := range refillTasks {
		tasks = append(tasks, kgo.StringRecord(taskID(s.backlog.stored+i)))
	}
	return tasks
}

// pace tells the workers to be "slow" or "fast". A slow worker still has a full buffer when a stopping broker closes
// its connection, and a fast one shortens the checks.
func (s *scene) pace(pace string) {
	for _, l := range s.links {
		if l.kind == pulls {
			_, _ = fmt.Fprintln(l.client.input, pace) // the next check reports a process that has ended
		}
	}
}

// finishBacklog waits until every task has reached a worker. No worker has ended, so none may be lost.
func (s *scene) finishBacklog() {
	s.locked(func() { s.backlog.closed = true })
	next := 0
	s.await(func() error {
		for ; next < s.backlog.stored; next++ {
			if !s.delivered[taskID(next)] {
				return fmt.Errorf("%s of %d is stored, but no worker has got it", taskID(next), s.backlog.stored)
			}
		}
		return nil
	})
}
