package txn

import (
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// recordedLog notes the statuses in each append. Its mutex is that of the world.
type recordedLog struct {
	*modelLog
	appends [][]Status
}

func (l *recordedLog) Append(records ...coordinator.Record) error {
	var statuses []Status
	for _, r := range records {
		t, err := decode("id", r.Value)
		if err != nil {
			return err
		}
		statuses = append(statuses, t.Status)
	}

	l.w.mu.Lock()
	l.appends = append(l.appends, statuses)
	l.w.mu.Unlock()
	return l.modelLog.Append(records...)
}

// Without KIP-890, the second transaction has the same epoch as the first.
func TestWaitingTransactionSharesTheCommitThatCompletesTheLastOne(t *testing.T) {
	for _, bump := range []bool{true, false} {
		inCalm(t, func(t *testing.T, w *world, c *Coordinator) {
			must := func(code int16) {
				if code != 0 {
					t.Fatalf("a request returned %s, want success", protocol.ErrorName(code))
				}
			}
			who, code := c.InitProducerID(t.Context(), "id", 10_000, None)
			must(code)

			// The markers of the first transaction are written when the second has waited for some time.
			w.mu.Lock()
			b := w.brokers[w.leader]
			log := &recordedLog{modelLog: b.log}
			b.lead.Log = log
			held := make(chan struct{})
			w.held, w.holding = held, b.self
			w.mu.Unlock()
			time.AfterFunc(endWait/2, func() { close(held) })

			for range 2 {
				must(c.Add(t.Context(), "id", who, []TopicPartition{{"t", 1}}, 2))
				who, code = c.End(t.Context(), "id", who, true, bump)
				must(code)
			}
			time.Sleep(time.Second)

			w.mu.Lock()
			defer w.mu.Unlock()
			want := [][]Status{{Ongoing}, {PrepareCommit}, {CompleteCommit, Ongoing}, {PrepareCommit}, {CompleteCommit}}
			if !slices.EqualFunc(log.appends, want, slices.Equal) {
				t.Errorf("two transactions logged %v, want %v", log.appends, want)
			}
			markers, commits := w.parts[TopicPartition{"t", 1}].voids, c.commits.Load()
			if markers != 2 || commits != 2 {
				t.Errorf("two transactions wrote %d markers and counted %d commits, want two each", markers, commits)
			}
		})
	}
}
