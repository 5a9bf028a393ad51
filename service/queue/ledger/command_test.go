package ledger

import (
	"errors"
	"reflect"
	"testing"
)

// every has each kind of command, as a gateway or the leader would send it.
func every() []Command {
	s := Session{Broker: 2, Number: 1_700_000_000_123}
	return []Command{
		{Kind: Open, Session: s, Seq: 1},
		{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: 2000},
		{Kind: Attach, Session: s, Seq: 3, Consumer: 2, Prefetch: 1, Once: true},
		{Kind: Attach, Session: s, Seq: 4, Consumer: 300, Prefetch: 1<<32 - 1, Exclusive: true},
		{Kind: Settle, Session: s, Seq: 5, Consumer: 1, Ranges: []Range{{1, 40}}},
		{Kind: Settle, Session: s, Seq: 6, Consumer: 1, Outcome: Modified, Due: 1_700_000_000_000, Ranges: []Range{{70, 70}, {50, 52}, {1 << 40, 1 << 41}}},
		{Kind: Detach, Session: s, Seq: 7, Consumer: 1, Outcome: Modified},
		{Kind: Detach, Session: s, Outcome: Released},
		{Kind: Settle, Session: s, Consumer: 2, Outcome: Expired, Ranges: []Range{{1, 1}}},
		{Kind: Settle, Ranges: []Range{{5, 9}}},
		{Kind: Remove, Reason: ReasonMaxLength, Ranges: []Range{{0, 1<<63 - 1}}},
		{Kind: Set, Setting: DeliveryLimit, Value: 20},
		{Kind: Set, Setting: Start, Value: -1},
		{Kind: Attach, Session: s, Seq: 8, Consumer: 3, Prefetch: 1, Priority: -7},
		{Kind: Admit, First: 100, Admitted: []Admission{{N: 3, Discard: true}, {N: 1, Priority: 255, Due: 1_700_000_000_000, Key: 1<<64 - 1}, {N: 1<<32 - 1}}},
		{Kind: EndDelay, First: 100, Until: 1_700_000_000_000},
		{Kind: EndDelay, First: 101, Until: 5, Discard: true},
		{Kind: Reschedule, First: 102, Until: 1 << 61, Due: 1<<61 + 1},
		{Kind: Relocate, First: 3, Until: 1_700_000_000_000, Copy: 104},
		{Kind: DeadLetterDelayed, First: 103, Until: 1 << 61},
		{Kind: Open, Session: Session{Broker: -5, Number: 1}, Seq: 1},
	}
}

func decode(b []byte) (commands []Command, err error) {
	d := decoder{}
	d.r.Rest = b
	for d.next() {
		c := d.c
		c.Ranges = append([]Range(nil), c.Ranges...)
		c.Admitted = append([]Admission(nil), c.Admitted...)
		commands = append(commands, c)
	}
	return commands, d.err
}

func TestCommandsAreReadAsWritten(t *testing.T) {
	want := every()
	b := AppendCommands(nil, want)
	got, err := decode(b)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%v\ngot  %+v\nwant %+v", err, got, want)
	}
	for n := range b {
		if got, err := decode(b[:n]); err == nil && len(got) > 0 && !reflect.DeepEqual(got, want[:len(got)]) {
			t.Errorf("the first %d bytes give other commands: %+v", n, got)
		}
	}
}

// The leader logs what gateways send, and a replica stops at an unknown command. So commands that a gateway may not
// send are rejected first.
func TestGatewaysSendNoCommandsOfTheLeader(t *testing.T) {
	for _, c := range every() {
		_, err := ReadCommands(AppendCommands(nil, []Command{c}))
		if allowed := c.Seq > 0; allowed != (err == nil) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	s := Session{Broker: 1, Number: 1}
	for name, c := range map[string]Command{
		"remove":            {Kind: Remove, Session: s, Seq: 2, Ranges: []Range{{1, 1}}},
		"set":               {Kind: Set, Session: s, Seq: 2, Setting: Closed, Value: 1},
		"the worker's":      {Kind: Settle, Session: s, Seq: 2, Ranges: []Range{{1, 1}}},
		"expired":           {Kind: Settle, Session: s, Seq: 2, Consumer: 1, Outcome: Expired, Ranges: []Range{{1, 1}}},
		"open as number 2":  {Kind: Open, Session: s, Seq: 2},
		"attach as the 1st": {Kind: Attach, Session: s, Seq: 1, Consumer: 1},
	} {
		if _, err := ReadCommands(AppendCommands(nil, []Command{c})); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFramesEnd(t *testing.T) {
	long := Command{Kind: Settle, Session: Session{Broker: 1, Number: 1}, Consumer: 1}
	for i := range uint64(MaxRanges) {
		long.Ranges = append(long.Ranges, Range{i << 40, i << 40})
	}
	commands := make([]Command, 100)
	for i := range commands {
		commands[i] = long
		commands[i].Seq = uint64(i + 2)
	}
	frames := 0
	for rest := commands; len(rest) > 0; frames++ {
		frame, n := New().AppendFrame(nil, 1, rest)
		if n == 0 || len(frame) > MaxFrame+MaxRanges*20 {
			t.Fatalf("%d commands, %d bytes", n, len(frame))
		}
		rest = rest[n:]
	}
	if frames < 5 {
		t.Errorf("%d frames", frames)
	}
}
