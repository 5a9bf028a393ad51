package memory

import (
	"errors"
	"testing"

	"github.com/balsa-broker/balsa/internal/holdup"
)

const smallHeap = 192 << 20

// process feeds measurements to the budget of a broker of 256 MiB.
type process struct {
	*Budget
	state State
	last  Measurement
}

func newProcess() *process { return &process{Budget: NewBudget(smallHeap)} }

// collect reports collections that find liveMiB.
func (p *process) collect(times int, liveMiB int64) {
	for range times {
		p.last.Cycle++
		p.last.Live = liveMiB << 20
		p.tick(1)
	}
}

// tick repeats the last measurement.
func (p *process) tick(times int) {
	for range times {
		p.Observe(p.last)
		p.Resize(smallHeap, p.state)
	}
}

func TestOnlyUnexplainedMemoryShrinksThePools(t *testing.T) {
	p := newProcess()
	p.state.Connections = 640 // 20 MiB
	p.AddStored(20 << 20)
	p.Deliveries.Add(10 << 20)
	p.collect(2, 32+20+20+10)
	if got := p.Buffers() >> 20; got != 120 {
		t.Errorf("with 40 MiB of state and nothing unexplained, the pools have %d MiB, want 120", got)
	}

	p.last.Outside = 10 << 20
	p.collect(2, 32+20+20+10+30)
	if got := p.Buffers() >> 20; got != 80 || p.Closed() {
		t.Errorf("with 40 MiB unexplained, the pools have %d MiB and closed is %v, want 80 and false", got, p.Closed())
	}
}

func TestBurstsDoNotCloseAdmission(t *testing.T) {
	p := newProcess()
	p.collect(2, 30)
	p.collect(1, 190)
	p.tick(10)
	if p.Unexplained() > 0 {
		t.Errorf("after one high reading, %d bytes are unexplained, want none", p.Unexplained())
	}

	// No collection follows the end of a large request.
	p.Produce.Add(160 << 20)
	p.collect(3, 190)
	p.Produce.Release(160 << 20)
	p.tick(10)
	if p.Unexplained() > 0 {
		t.Errorf("after a pool has emptied, %d bytes are unexplained, want none", p.Unexplained())
	}
}

func TestAdmissionClosesOnceAndOpensWhenMemoryIsFreed(t *testing.T) {
	p := newProcess()
	p.Produce.Add(10 << 20)
	p.collect(2, 180)
	if err := p.AdmitState("client"); !errors.Is(err, ErrExhausted) {
		t.Fatalf("with 170 of 192 MiB outside the pools, AdmitState returned %v, want ErrExhausted", err)
	}
	refused := holdup.Holdup{Client: "client", Reason: holdup.Refused}
	if got := p.Holdups.List(); len(got) != 1 || got[0].Holdup != refused {
		t.Errorf("after a refusal, the holdups are %v, want that refusal", got)
	}

	p.Produce.Release(10 << 20)
	p.collect(100, 150)
	if !p.Closed() || !p.Strained() {
		t.Errorf("slightly below the threshold, closed is %v and strained is %v, want both", p.Closed(), p.Strained())
	}

	p.collect(200, 30)
	if err := p.AdmitState("client"); err != nil || p.Buffers() != p.total() || p.Strained() {
		t.Errorf("after the memory was freed, AdmitState returned %v and the pools have %d bytes, want nil and %d",
			err, p.Buffers(), p.total())
	}
}

func TestMemoryOutsideTheRuntimeClosesAdmission(t *testing.T) {
	p := newProcess()
	p.last.Outside = 160 << 20
	p.collect(2, 30)
	if !p.Closed() {
		t.Error("with 30 MiB live and 160 of 192 MiB taken by sockets, admission is open, want it closed")
	}
}

func TestTrickleAppliesOnlyWhileAdmissionIsClosed(t *testing.T) {
	p := newProcess()
	var trickle Trickle
	if trickle.Due(p.Budget, 1<<20) {
		t.Error("a large write must wait although admission is open")
	}

	p.collect(2, 190)
	passed := 0
	for !trickle.Due(p.Budget, 0) {
		passed++
	}
	if want := Small/writeBytes - 1; passed != want {
		t.Errorf("%d empty writes passed before the first pause, want %d", passed, want)
	}
}
