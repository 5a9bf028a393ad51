package drill

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Check compares a restored cluster with the history. The argument before is what had been acknowledged when the backup
// began. Check waits until the restored transactions have ended and all required messages were delivered, so ctx must
// have a deadline. It consumes the messages, and adds transfers to show that the cluster is usable.
func (d *Drill) Check(ctx context.Context, c Cluster, before Acknowledged) error {
	d.mu.Lock()
	transfers, sent := maps.Clone(d.transfers), maps.Clone(d.confirmed)
	d.mu.Unlock()
	results := make(chan error)
	go func() { results <- d.checkReceipts(ctx, c, before.receipts) }()
	go func() { results <- d.checkMoney(ctx, c, transfers, maps.Clone(before.transfers)) }()
	for lane := range lanes {
		go func() { results <- d.checkLane(ctx, c, lane, sent, before.messages) }()
	}
	var err error
	for range 2 + lanes {
		err = errors.Join(err, <-results)
	}
	return err
}

// afterRestore is less than the numbers of the transfers that Check makes, and greater than all others.
const afterRestore = 1 << 30

// checkMoney audits the restored accounts. It then makes one more transfer with each teller and with a new one, which
// fails if the restored cluster reuses a producer ID or has lost an epoch, and audits the accounts again.
func (d *Drill) checkMoney(ctx context.Context, c Cluster, history, required map[transfer]outcome) error {
	k := d.kafka(c, 1)
	defer k.close()
	if err := audit(ctx, k, history, required); err != nil {
		return err
	}
	producers := map[int64]int{}
	for id := range tellers + 1 {
		t := d.teller(c, id)
		defer t.close()
		// On a slow machine a transaction may time out. It is then repeated as another transfer.
		x := transfer{id, afterRestore}
		err := until(ctx, func() error {
			x.number++
			history[x] = unknown
			if err := t.init(ctx); err != nil {
				return err
			}
			if err := t.write(ctx, x); err != nil {
				return err
			}
			return t.end(ctx, true)
		})
		if err != nil {
			return fmt.Errorf("teller %d cannot use the restored cluster: %w", id, err)
		}
		if other, taken := producers[t.producer]; taken {
			return fmt.Errorf("tellers %d and %d have the same producer ID %d", other, id, t.producer)
		}
		producers[t.producer], required[x] = id, committed
	}
	if err := audit(ctx, k, history, required); err != nil {
		return fmt.Errorf("after new transfers: %w", err)
	}
	return nil
}

// audit reads both accounts and the tellers' offsets, and judges them.
func audit(ctx context.Context, k *kafkaClient, history, required map[transfer]outcome) error {
	var b books
	for _, topic := range []string{Checking, Savings} {
		for partition := range int32(partitions) {
			values, _, err := k.readCommitted(ctx, topic, partition)
			if err != nil {
				return err
			}
			b.entries = append(b.entries, values...)
		}
	}
	for id := range tellers + 1 {
		offset, err := k.committedOffset(ctx, tellerName(id), Checking)
		if err != nil {
			return err
		}
		b.offsets = append(b.offsets, offset)
	}
	return b.judge(history, required)
}

// books are the committed records of both accounts, and the offset of each teller's group.
type books struct {
	entries []string
	offsets []int64
}

// maxFindings limits the number of errors that one check reports.
const maxFindings = 8

// judge returns the violations in the books. The argument history has all transfers that were attempted.
func (b books) judge(history, required map[transfer]outcome) error {
	var findings []error
	report := func(format string, args ...any) {
		if len(findings) < maxFindings {
			findings = append(findings, fmt.Errorf(format, args...))
		}
	}
	amounts, sum := map[transfer][]int{}, 0
	for _, entry := range b.entries {
		var x transfer
		var amount int
		if _, err := fmt.Sscan(entry, &x.teller, &x.number, &amount); err != nil || history[x] == 0 {
			report("no teller has written the record %q", entry)
			continue
		}
		amounts[x] = append(amounts[x], amount)
		sum += amount
	}
	if sum != 0 {
		report("the accounts add up to %d", sum)
	}
	last := make([]int64, len(b.offsets))
	for x, got := range amounts {
		slices.Sort(got)
		if !slices.Equal(got, []int{-x.amount(), x.amount()}) {
			report("transfer %v of %d has the entries %v", x, x.amount(), got)
		}
		if history[x] == neverCommitted {
			report("transfer %v is visible, but was never committed", x)
		}
		last[x.teller] = max(last[x.teller], int64(x.number))
	}
	for x := range required {
		if amounts[x] == nil {
			report("transfer %v was committed before the backup, and is missing", x)
		}
	}
	for x, o := range history {
		if o == committed && amounts[x] == nil && int64(x.number) < last[x.teller] && last[x.teller] < afterRestore {
			report("transfer %v is missing, but a later one of its teller is there", x)
		}
	}
	if !slices.Equal(last, b.offsets) {
		report("the tellers' last transfers are %v, but their groups have the offsets %v", last, b.offsets)
	}
	return errors.Join(findings...)
}

// checkReceipts checks that the clerk's offset is neither older than the backup nor beyond the end of the log.
func (d *Drill) checkReceipts(ctx context.Context, c Cluster, acknowledged int64) error {
	k := d.kafka(c, 2)
	defer k.close()
	offset, err := k.committedOffset(ctx, clerkGroup, Receipts)
	if err != nil {
		return err
	}
	_, end, err := k.readCommitted(ctx, Receipts, 0)
	if err == nil && (offset < acknowledged || offset > end) {
		err = fmt.Errorf("the clerk's offset is %d; it was %d before the backup, and the log ends at %d",
			offset, acknowledged, end)
	}
	return err
}

// checkLane consumes both queues of a lane until it has received every required message of the lane.
func (d *Drill) checkLane(ctx context.Context, c Cluster, lane int, sent, required map[message]bool) error {
	missing := maps.Clone(required)
	maps.DeleteFunc(missing, func(m message, _ bool) bool { return m.lane != lane })
	var foreign error
	rng := d.random(600 + lane)
	err := until(ctx, func() error {
		return withQueues(ctx, c, rng, backlog, func(q *queueClient) error {
			if err := errors.Join(q.consume(ctx, inbox(lane)), q.consume(ctx, outbox(lane))); err != nil {
				return err
			}
			for len(missing) > 0 {
				got, err := q.next(ctx)
				if err != nil {
					return err
				}
				var m message
				_, err = fmt.Sscan(got.body, &m.lane, &m.number)
				if _, known := sent[m]; err != nil || !known || m.lane != lane {
					foreign = fmt.Errorf("lane %d has the message %q, which was not sent to it", lane, got.body)
				}
				delete(missing, m)
				q.Ack(got.tag, false)
			}
			return nil
		})
	})
	if err != nil {
		examples := slices.Collect(maps.Keys(missing))
		err = fmt.Errorf("%d messages from before the backup are in neither %s nor %s, such as %v: %w",
			len(missing), inbox(lane), outbox(lane), examples[:min(len(examples), maxFindings)], err)
	}
	return errors.Join(err, foreign)
}
