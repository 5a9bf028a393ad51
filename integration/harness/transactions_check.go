package harness

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/history"
)

// ended waits until every transaction that was left open has timed out and its markers are written.
func (x *transactions) ended(ctx context.Context) error {
	cl, err := x.c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	a := kadm.NewClient(cl)
	return Until(ctx, 200*time.Millisecond, "wait for the end of every transaction", func() error { return x.open(ctx, a) })
}

// open returns an error that describes an open transaction, or nil if all transactions have ended.
func (x *transactions) open(ctx context.Context, a *kadm.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	all, err := a.ListTransactions(ctx, nil, nil)
	if err != nil {
		return err
	}
	for id, t := range all {
		switch t.State {
		case "Ongoing", "PrepareCommit", "PrepareAbort":
			return fmt.Errorf("%s is %s", id, t.State)
		}
	}
	stable, err := a.ListCommittedOffsets(ctx, txnTopic)
	if err == nil {
		err = stable.Error()
	}
	if err != nil {
		return err
	}
	end, err := a.ListEndOffsets(ctx, txnTopic)
	if err == nil {
		err = end.Error()
	}
	if err != nil {
		return err
	}
	for p := range x.o.Partitions {
		s, _ := stable.Lookup(txnTopic, p)
		e, ok := end.Lookup(txnTopic, p)
		if !ok || s.Offset != e.Offset {
			return fmt.Errorf("partition %d ends at %d, its last stable offset is %d", p, e.Offset, s.Offset)
		}
	}
	return nil
}

// check compares the readable records with the outcomes that the producers know.
func (x *transactions) check(ctx context.Context, seen []*kgo.Record) error {
	final, err := x.c.ReadAll(ctx, txnTopic, x.o.Partitions, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	if x.queue != nil {
		if err := x.queue.check(ctx, final); err != nil {
			return err
		}
	}
	type number struct{ producer, n, i int }
	times := map[number]int{}
	at := map[int32]map[int64]history.Final{}
	for p, recs := range final {
		at[p] = map[int64]history.Final{}
		for _, r := range recs {
			if r.Control {
				continue
			}
			at[p][r.Offset] = r
			var m number
			if _, err := fmt.Sscanf(string(r.Value), "%d %d %d", &m.producer, &m.n, &m.i); err != nil {
				return fmt.Errorf("a record that nobody wrote: %q", r.Value)
			}
			times[m]++
		}
	}
	for _, r := range seen {
		if f, ok := at[r.Partition][r.Offset]; !ok || string(f.Value) != string(r.Value) {
			x.fault("partition %d, offset %d: a reader saw %q, in the end there is %q", r.Partition, r.Offset, r.Value, f.Value)
		}
	}
	cl, err := x.c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	for producer, all := range x.done {
		last := 0
		for n, t := range all {
			there, twice := 0, 0
			for i := range t.records {
				switch k := times[number{producer, n, i}]; {
				case k > 1:
					twice++
					fallthrough
				case k == 1:
					there++
				}
				delete(times, number{producer, n, i})
			}
			switch {
			case twice > 0:
				x.fault("transaction %d of producer %d: %d records are there more than once", n, producer, twice)
			case there != 0 && there != t.records:
				x.fault("transaction %d of producer %d: %d of %d records are there", n, producer, there, t.records)
			case t.outcome == committed && there == 0:
				x.fault("transaction %d of producer %d was committed, and nothing of it is there", n, producer)
			case t.outcome == aborted && there > 0:
				x.fault("transaction %d of producer %d was aborted, and it is there", n, producer)
			}
			if there > 0 {
				if last = max(last, n); t.outcome == unknown {
					x.r.UnknownCommitted++
				}
			}
		}
		offsets, err := kadm.NewClient(cl).FetchOffsets(ctx, txnID(producer))
		if err != nil {
			return err
		}
		if o, ok := offsets.Lookup(txnTopic, 0); last > 0 && (!ok || o.Err != nil || o.At != int64(last)) {
			x.fault("producer %d: its last transaction is %d, its group's offset %d (there: %v, %v)", producer, last, o.At, ok, o.Err)
		}
	}
	for m, k := range times {
		x.fault("a record of no transaction: %+v, %d times", m, k)
	}
	return nil
}
