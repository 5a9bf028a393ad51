package txn

import (
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

const id = "orders"

func at(s Status, epoch, last int16, parts ...TopicPartition) *Txn {
	t := &Txn{
		ID: id, Producer: Identity{7, epoch}, Status: s, LastEpoch: last, PrevProducerID: 7, NextProducerID: -1,
		TimeoutMillis: 1000, Partitions: parts, Started: 50, Updated: 60,
	}
	if s == Empty {
		t.Started = -1
	}
	return t
}

var aZero = TopicPartition{"a", 0}

// The cases in the table of Kafka's TransactionCoordinator, and those that it omits.
func TestDecideEnd(t *testing.T) {
	const (
		none   = 0
		fenced = protocol.ProducerFenced
		state  = protocol.InvalidTxnState
		again  = protocol.ConcurrentTransactions
	)
	for _, c := range []struct {
		name         string
		txn          *Txn
		epoch        int16
		commit, bump bool
		code         int16
		next         Status // on success; Dead means that nothing is written
		answer       int16
	}{
		// KIP-890: a retry has the previous epoch.
		{"empty, abort, retry", at(Empty, 5, 4), 4, false, true, fenced, Dead, -1},
		{"empty, abort", at(Empty, 5, 4), 5, false, true, none, CompleteAbort, 6},
		{"empty, commit, retry", at(Empty, 5, 4), 4, true, true, fenced, Dead, -1},
		{"empty, commit", at(Empty, 5, 4), 5, true, true, state, Dead, -1},
		{"aborted, abort, retry", at(CompleteAbort, 5, 4), 4, false, true, none, Dead, 5},
		{"aborted, abort", at(CompleteAbort, 5, 4), 5, false, true, none, CompleteAbort, 6},
		{"aborted, commit, retry", at(CompleteAbort, 5, 4), 4, true, true, state, Dead, -1},
		{"aborted, commit", at(CompleteAbort, 5, 4), 5, true, true, state, Dead, -1},
		{"committed, abort, retry", at(CompleteCommit, 5, 4), 4, false, true, state, Dead, -1},
		{"committed, abort", at(CompleteCommit, 5, 4), 5, false, true, none, CompleteAbort, 6},
		{"committed, commit, retry", at(CompleteCommit, 5, 4), 4, true, true, none, Dead, 5},
		{"committed, commit", at(CompleteCommit, 5, 4), 5, true, true, state, Dead, -1},
		{"ongoing, commit", at(Ongoing, 5, 4, aZero), 5, true, true, none, PrepareCommit, 6},
		{"ongoing, abort", at(Ongoing, 5, 4, aZero), 5, false, true, none, PrepareAbort, 6},
		{"ongoing, commit, old epoch", at(Ongoing, 5, 4, aZero), 4, true, true, fenced, Dead, -1},
		{"ongoing, higher epoch", at(Ongoing, 5, 4, aZero), 6, true, true, fenced, Dead, -1},
		{"preparing, commit, retry", at(PrepareCommit, 5, 4, aZero), 4, true, true, again, Dead, -1},
		{"preparing, abort, retry", at(PrepareCommit, 5, 4, aZero), 4, false, true, state, Dead, -1},
		{"preparing, the next epoch", at(PrepareCommit, 5, 4, aZero), 5, true, true, again, Dead, -1},
		{"preparing, the next epoch aborts", at(PrepareCommit, 5, 4, aZero), 5, false, true, again, Dead, -1},
		{"preparing, another epoch", at(PrepareCommit, 5, 4, aZero), 3, true, true, fenced, Dead, -1},
		// A fenced producer is not mistaken for one that retries.
		{"fenced, abort", at(CompleteAbort, 5, -1), 4, false, true, fenced, Dead, -1},
		{"fenced, while aborting", at(PrepareAbort, 5, -1, aZero), 4, false, true, fenced, Dead, -1},
		// Up to EndTxn 4 the epoch stays.
		{"old: ongoing, commit", at(Ongoing, 5, -1, aZero), 5, true, false, none, PrepareCommit, 5},
		{"old: ongoing, abort", at(Ongoing, 5, -1, aZero), 5, false, false, none, PrepareAbort, 5},
		{"old: empty, abort", at(Empty, 5, -1), 5, false, false, state, Dead, -1},
		{"old: empty, commit", at(Empty, 5, -1), 5, true, false, state, Dead, -1},
		{"old: committed, commit", at(CompleteCommit, 5, -1), 5, true, false, none, Dead, 5},
		{"old: committed, abort", at(CompleteCommit, 5, -1), 5, false, false, state, Dead, -1},
		{"old: aborted, abort", at(CompleteAbort, 5, -1), 5, false, false, none, Dead, 5},
		{"old: aborted, commit", at(CompleteAbort, 5, -1), 5, true, false, state, Dead, -1},
		{"old: preparing, commit", at(PrepareCommit, 5, -1, aZero), 5, true, false, again, Dead, -1},
		{"old: preparing, abort", at(PrepareCommit, 5, -1, aZero), 5, false, false, state, Dead, -1},
		{"old: epoch before", at(Ongoing, 5, 4, aZero), 4, true, false, fenced, Dead, -1},
		{"old: epoch after", at(Ongoing, 5, 4, aZero), 6, true, false, fenced, Dead, -1},
	} {
		d := decideEnd(c.txn, Identity{7, c.epoch}, c.commit, c.bump, -1, 100)
		next := Dead
		if d.next != nil {
			next = d.next.Status
		}
		if d.code != c.code || next != c.next || d.answer.Epoch != c.answer || d.code == 0 && d.answer.ID != 7 {
			t.Errorf("%s: code %d, next %s, answer %v", c.name, d.code, next, d.answer)
		}
	}
	if d := decideEnd(nil, Identity{7, 0}, true, true, -1, 100); d.code != protocol.InvalidProducerIDMapping {
		t.Errorf("unknown id: %d", d.code)
	}
	if d := decideEnd(at(Ongoing, 5, 4, aZero), Identity{8, 5}, true, true, -1, 100); d.code != protocol.InvalidProducerIDMapping {
		t.Errorf("another producer id: %d", d.code)
	}
}

// In a producer id's last epoch, the markers use the next epoch, and the producer continues with a new id.
func TestEpochsRunOut(t *testing.T) {
	who := Identity{7, lastEpoch}
	ongoing := at(Ongoing, lastEpoch, lastEpoch-1, aZero)
	if d := decideEnd(ongoing, who, true, true, -1, 100); !d.needID {
		t.Fatalf("%+v", d)
	}
	d := decideEnd(ongoing, who, true, true, 9, 100)
	if d.next == nil || d.next.Producer != (Identity{7, math.MaxInt16}) || d.answer != (Identity{9, 0}) {
		t.Fatalf("%+v %+v", d, d.next)
	}
	prepared := d.next
	// Both identities come too early.
	for _, early := range []Identity{d.answer, {7, math.MaxInt16}} {
		if d := decideAdd(prepared, early, []TopicPartition{aZero}, 1, 2, 110); d.code != protocol.ConcurrentTransactions {
			t.Errorf("add with %v: %d", early, d.code)
		}
	}
	if d := decideEnd(prepared, d.answer, false, true, -1, 110); d.code != protocol.ConcurrentTransactions {
		t.Errorf("the next ends: %d", d.code)
	}
	if d := decideEnd(prepared, who, true, true, -1, 110); d.code != protocol.ConcurrentTransactions {
		t.Errorf("repeated: %d", d.code)
	}
	done := prepared.complete(120)
	if done.Producer != (Identity{9, 0}) || done.Status != CompleteCommit || done.NextProducerID != -1 || len(done.Partitions) != 0 {
		t.Fatalf("%+v", done)
	}
	if d := decideEnd(done, who, true, true, -1, 130); d.code != 0 || d.answer != (Identity{9, 0}) || d.next != nil {
		t.Errorf("repeated: %+v", d)
	}
	if d := decideEnd(done, who, false, true, -1, 130); d.code != protocol.InvalidTxnState {
		t.Errorf("repeated as an abort: %d", d.code)
	}
	if d := decideInit(done, id, 1000, who, -1, 130); d.code != 0 || d.answer != (Identity{9, 0}) {
		t.Errorf("init: %+v", d)
	}
	begun := decideAdd(done, Identity{9, 0}, []TopicPartition{aZero}, 1, 2, 140)
	if d := decideEnd(begun.next, who, true, true, -1, 150); d.code != protocol.ProducerFenced && d.code != protocol.InvalidProducerIDMapping {
		t.Errorf("repeated after the next has begun: %+v", d)
	}
}

// A transaction in the last epoch times out, and its producer aborts. The fencing epoch is above any that a client may
// use, because none would be left for the markers of its next transaction.
func TestTimeoutInTheLastEpoch(t *testing.T) {
	who := Identity{7, lastEpoch}
	done := at(Ongoing, lastEpoch, lastEpoch-1, aZero).fence(100, true).complete(110)
	if d := decideEnd(done, who, false, true, -1, 120); !d.needID {
		t.Fatalf("goes on with %v", d.answer)
	}
	d := decideEnd(done, who, false, true, 9, 120)
	if d.code != 0 || d.answer != (Identity{9, 0}) || d.next == nil || d.next.Status != CompleteAbort || d.next.Producer != d.answer {
		t.Fatalf("%+v %+v", d, d.next)
	}
	if again := decideEnd(d.next, who, false, true, -1, 130); again.code != 0 || again.answer != d.answer || again.next != nil {
		t.Errorf("repeated: %+v", again)
	}
	if again := decideInit(d.next, id, 1000, who, -1, 130); again.code != 0 || again.answer != d.answer {
		t.Errorf("init: %+v", again)
	}
	if d := decideEnd(done, who, true, true, 9, 120); d.code != protocol.InvalidTxnState {
		t.Errorf("commit: %+v", d)
	}
}

func TestDecideInit(t *testing.T) {
	init := func(x *Txn, known Identity) decision {
		t.Helper()
		d := decideInit(x, id, 2000, known, -1, 100)
		if d.needID {
			d = decideInit(x, id, 2000, known, 9, 100)
		}
		return d
	}
	full := at(CompleteCommit, lastEpoch, -1)
	for _, c := range []struct {
		name   string
		txn    *Txn
		known  Identity
		code   int16
		answer Identity
		last   int16 // of what is written
	}{
		{"new", nil, None, 0, Identity{9, 0}, -1},
		{"new, producer had another id", nil, Identity{3, 3}, 0, Identity{9, 0}, -1},
		{"takes over", at(Empty, 5, 4), None, 0, Identity{7, 6}, -1},
		{"takes over after a transaction", at(CompleteAbort, 5, 4), None, 0, Identity{7, 6}, -1},
		{"goes on", at(CompleteAbort, 5, -1), Identity{7, 5}, 0, Identity{7, 6}, 5},
		{"goes on, repeated", at(Empty, 6, 5), Identity{7, 5}, 0, Identity{7, 6}, 5},
		{"fenced", at(Empty, 6, -1), Identity{7, 5}, protocol.ProducerFenced, None, 0},
		{"from the future", at(Empty, 6, 5), Identity{7, 7}, protocol.ProducerFenced, None, 0},
		{"another id", at(Empty, 6, 5), Identity{8, 6}, protocol.ProducerFenced, None, 0},
		{"ending", at(PrepareCommit, 6, 5, aZero), None, protocol.ConcurrentTransactions, None, 0},
		{"ongoing", at(Ongoing, 6, 5, aZero), None, protocol.ConcurrentTransactions, None, -1},
		{"ongoing, its owner", at(Ongoing, 6, 5, aZero), Identity{7, 6}, protocol.ConcurrentTransactions, None, 6},
		{"ongoing, fenced", at(Ongoing, 6, 5, aZero), Identity{7, 5}, protocol.ProducerFenced, None, 0},
		{"epochs used up", full, None, 0, Identity{9, 0}, -1},
		{"epochs used up, goes on", full, full.Producer, 0, Identity{9, 0}, lastEpoch},
		{"fenced with the last epoch, its owner", at(CompleteAbort, math.MaxInt16, lastEpoch), Identity{7, lastEpoch}, 0, Identity{9, 0}, lastEpoch},
		{"fenced with the last epoch", at(CompleteAbort, math.MaxInt16, -1), Identity{7, lastEpoch}, protocol.ProducerFenced, None, 0},
	} {
		d := init(c.txn, c.known)
		if d.code != c.code || d.answer != c.answer {
			t.Errorf("%s: code %d, answer %v", c.name, d.code, d.answer)
			continue
		}
		if d.next == nil {
			if c.last != 0 {
				t.Errorf("%s: nothing is written", c.name)
			}
			continue
		}
		if d.next.LastEpoch != c.last {
			t.Errorf("%s: last epoch %d", c.name, d.next.LastEpoch)
		}
		if c.code == 0 && (d.next.TimeoutMillis != 2000 || d.next.Status != Empty || d.next.Started != -1 || d.next.Producer != c.answer) {
			t.Errorf("%s: %+v", c.name, d.next)
		}
		if c.code != 0 && (d.next.Status != PrepareAbort || d.next.Producer != (Identity{7, 7}) || len(d.next.Partitions) != 1) {
			t.Errorf("%s: %+v", c.name, d.next)
		}
	}
	// The response with the new id was lost, after the producer had exhausted the old id.
	rotated := init(full, full.Producer).next
	if d := init(rotated, full.Producer); d.code != 0 || d.answer != (Identity{9, 0}) {
		t.Errorf("repeated rotation: %+v", d)
	}
	if d := init(init(rotated, None).next, full.Producer); d.code != protocol.ProducerFenced {
		t.Errorf("rotation repeated after another took over: %+v", d)
	}
}

func TestDecideAdd(t *testing.T) {
	aOne, b := TopicPartition{"a", 1}, TopicPartition{"b", 0}
	who := Identity{7, 5}
	// The previous coordinator's clock was ahead. The transaction's start time uses the current coordinator's clock.
	ahead := at(CompleteCommit, 5, 4)
	ahead.Updated = 1_000_000
	if d := decideAdd(ahead, who, []TopicPartition{b}, 8, 2, 100); d.next.Started != 100 {
		t.Errorf("after a clock that was ahead: %+v", d.next)
	}
	d := decideAdd(at(CompleteCommit, 5, 4), who, []TopicPartition{b, aZero}, 8, 2, 100)
	if d.code != 0 || d.next.Status != Ongoing || d.next.Started != 100 || d.next.Seen != 8 || len(d.next.Partitions) != 2 {
		t.Fatalf("%+v %+v", d, d.next)
	}
	first := d.next
	if d = decideAdd(first, who, []TopicPartition{b}, 8, 2, 110); d.code != 0 || d.next != nil {
		t.Fatalf("there already: %+v", d)
	}
	if d = decideAdd(first, who, []TopicPartition{b}, 9, 2, 110); d.code != 0 || d.next == nil || d.next.Seen != 9 || len(d.next.Partitions) != 2 {
		t.Fatalf("there already, perhaps in a topic of the same name: %+v", d)
	}
	if d = decideAdd(first, who, []TopicPartition{b, aOne}, 9, 2, 110); d.code != 0 || d.next.Started != 100 || d.next.Seen != 9 || !d.next.hasAll([]TopicPartition{aZero, aOne, b}) {
		t.Fatalf("%+v %+v", d, d.next)
	}
	if len(first.Partitions) != 2 {
		t.Fatal("what is known was changed")
	}
	for _, c := range []struct {
		txn  *Txn
		who  Identity
		code int16
	}{
		{nil, who, protocol.InvalidProducerIDMapping},
		{first, Identity{8, 5}, protocol.InvalidProducerIDMapping},
		{first, Identity{7, 4}, protocol.ProducerFenced},
		{first, Identity{7, 6}, protocol.ProducerFenced},
		{at(PrepareCommit, 5, 4, aZero), who, protocol.ConcurrentTransactions},
		{at(PrepareAbort, 5, 4, aZero), Identity{7, 4}, protocol.ProducerFenced},
	} {
		if d := decideAdd(c.txn, c.who, []TopicPartition{b}, 1, 2, 100); d.code != c.code || d.next != nil {
			t.Errorf("%+v: %+v", c.txn, d)
		}
		if code := decideVerify(c.txn, c.who, b); code != c.code {
			t.Errorf("verify %+v: %d", c.txn, code)
		}
	}
	if decideVerify(first, who, b) != 0 || decideVerify(first, who, aOne) != protocol.TransactionAbortable ||
		decideVerify(at(CompleteCommit, 5, 4), who, b) != protocol.TransactionAbortable {
		t.Error("verify")
	}
}

// Dead stands in the tests for "no state". The coordinator never enters it.
const Dead = kmsg.TransactionStateDead
