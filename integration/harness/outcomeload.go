package harness

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/integration/history"
	"github.com/balsa-broker/balsa/internal/retry"
)

// WriterPartitions is the number of partitions that each Writer of an OutcomeLoad has to itself.
const WriterPartitions = 3

// OutcomeLoad checks that the outcomes that clients report are true (safety rule 27). Unlike the producers of a Load,
// its clients give up early, and then continue with the next record.
type OutcomeLoad struct {
	History *history.History

	c         *Cluster
	topic     string
	writers   []Writer
	stored    []atomic.Int64 // the number of acknowledged records, by partition
	producers atomic.Int32   // the last producer number that was used in the history

	ctx    context.Context // its cause is the failure of a writer, if there is one
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup
}

// writerReport is an output line of a Writer.
type writerReport struct {
	outcome string
	offset  int64
}

// StartOutcomeLoad starts the writers on a topic that has WriterPartitions partitions for each. The pace is the pause
// between two records of a partition.
func (c *Cluster) StartOutcomeLoad(topic string, writers []Writer, pace time.Duration) (*OutcomeLoad, error) {
	l := &OutcomeLoad{
		History: history.New(), c: c, topic: topic, writers: writers,
		stored: make([]atomic.Int64, len(writers)*WriterPartitions),
	}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	for i, w := range writers {
		if err := l.start(w, int32(i*WriterPartitions), pace); err != nil {
			l.Stop()
			return nil, fmt.Errorf("start %s: %w", w.Name, err)
		}
	}
	return l, nil
}

// start runs a writer on the partitions from the given one on.
func (l *OutcomeLoad) start(w Writer, first int32, pace time.Duration) error {
	args := slices.Concat(w.Command[1:], []string{strings.Join(l.c.Bootstrap(), ","), l.topic})
	cmd := exec.CommandContext(l.ctx, w.Command[0], args...)
	cmd.Stderr = os.Stderr
	ownGroup(cmd)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	reports := map[int32]chan writerReport{}
	for p := first; p < first+WriterPartitions; p++ {
		own := make(chan writerReport, 1)
		reports[p] = own
		l.wg.Go(func() { l.write(p, in, own, pace) })
	}
	l.wg.Go(func() {
		l.cancel(fmt.Errorf("read the reports of %s: %w", w.Name, readReports(bufio.NewReader(out), reports)))
		_ = cmd.Wait() // the cancellation kills the process
	})
	return nil
}

// readReports passes each output line of a writer to its partition, until an error occurs.
func readReports(out io.Reader, reports map[int32]chan writerReport) error {
	for {
		var partition int32
		var r writerReport
		if _, err := fmt.Fscanln(out, &partition, &r.outcome, &r.offset); err != nil {
			return err
		}
		select {
		case reports[partition] <- r:
		default:
			return fmt.Errorf("unexpected report for partition %d", partition)
		}
	}
}

// write sends one record at a time to a partition, and records the outcomes.
func (l *OutcomeLoad) write(partition int32, in io.Writer, reports <-chan writerReport, pace time.Duration) {
	producer := int(l.producers.Add(1))
	for seq := 0; retry.Sleep(l.ctx, pace) == nil; seq++ {
		sent := l.History.Send(producer, seq, partition)
		_, _ = fmt.Fprintf(in, "%d %s\n", partition, history.Value(producer, seq, 0)) // readReports notices an exit
		var r writerReport
		select {
		case r = <-reports:
		case <-l.ctx.Done():
		}
		switch r.outcome {
		case "stored":
			sent.OK(r.offset)
			l.stored[partition].Add(1)
		case "not-stored":
			sent.Failed()
		default:
			sent.Unknown()
			producer = int(l.producers.Add(1)) // the record may be stored after later ones
		}
	}
}

// WaitStored waits until every partition has acknowledged n more records.
func (l *OutcomeLoad) WaitStored(ctx context.Context, n int64) error {
	want := make([]int64, len(l.stored))
	for p := range want {
		want[p] = l.stored[p].Load() + n
	}
	err := Until(ctx, 10*time.Millisecond, "wait for acknowledgements", func() error {
		for p := range want {
			if l.stored[p].Load() < want[p] && l.ctx.Err() == nil {
				return fmt.Errorf("%s stores nothing in partition %d", l.writers[p/WriterPartitions].Name, p)
			}
		}
		return nil
	})
	return errors.Join(err, context.Cause(l.ctx))
}

// Stop ends the writers. The records in flight keep an unknown outcome.
func (l *OutcomeLoad) Stop() {
	l.cancel(nil)
	l.wg.Wait()
}

// Finish stops the load, reads the whole topic, and returns an error that joins all violations.
func (l *OutcomeLoad) Finish(ctx context.Context) error {
	failure := context.Cause(l.ctx)
	l.Stop()
	final, err := l.c.ReadAll(ctx, l.topic, int32(len(l.stored)))
	if err != nil || failure != nil {
		return errors.Join(failure, err)
	}
	var errs []error
	for _, v := range l.History.Check(final) {
		errs = append(errs, errors.New(v.String()))
	}
	if len(errs) > 0 {
		for i, w := range l.writers {
			errs = append(errs, fmt.Errorf("partitions %d to %d: %s", i*WriterPartitions, (i+1)*WriterPartitions-1, w.Name))
		}
	}
	return errors.Join(errs...)
}
