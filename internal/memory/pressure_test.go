package memory

import "testing"

func (p *process) wantPressure(t *testing.T, when string, want Pressure) {
	t.Helper()
	if got := p.Pressure(); got != want {
		t.Errorf("%s, the pressure is %d, want %d", when, got, want)
	}
}

func TestStateIsRefusedLongBeforeAdmissionCloses(t *testing.T) {
	p := newProcess()
	p.collect(2, 95)
	p.wantPressure(t, "with 95 of 192 MiB live", Ample)
	p.collect(1, 97)
	p.wantPressure(t, "after one collection has found 97 MiB", Ample)
	if !p.Strained() {
		t.Error("after one high reading, the broker is not strained, want it to collect again")
	}
	p.collect(1, 97)
	p.wantPressure(t, "after two have", Short)

	p.collect(2, 150)
	p.wantPressure(t, "with 150 MiB", Tight)
	if p.Closed() {
		t.Error("with 150 MiB, admission is closed, want it open")
	}

	p.collect(2, 90)
	p.wantPressure(t, "slightly below the limit", Short)
	p.collect(1, 80)
	p.wantPressure(t, "well below the limit", Ample)
}

func TestLoadIsNotTakenForState(t *testing.T) {
	p := newProcess()
	p.Produce.Add(50 << 20)
	p.collect(3, 30+50+50)
	p.wantPressure(t, "with full buffers that each have a copy", Ample)

	p.Produce.Release(50 << 20)
	p.tick(10)
	p.wantPressure(t, "when the buffers have emptied without a collection", Ample)

	p.state = State{AwakeReplicas: 500, Connections: 1000}
	p.AddStored(40 << 20)
	p.tick(1)
	p.collect(3, 135)
	p.wantPressure(t, "with many connections, awake replicas and ledgers", Ample)
}

func TestBurstOfLargeRequestsDoesNotOutrunTheMeasurements(t *testing.T) {
	p := newProcess()
	p.collect(2, 30)
	granted := 0
	for granted < 100 && p.Reserve(10<<20) {
		granted++
	}
	p.tick(1)
	if granted != 6 || !p.Strained() {
		t.Errorf("with 30 of 96 MiB used, %d times 10 MiB were granted and strained is %v, want 6 and true",
			granted, p.Strained())
	}

	// The state turns out to be smaller than its estimate.
	p.collect(3*reserveSteps, 50)
	if !p.Reserve(10<<20) || p.Strained() {
		t.Errorf("after the measurements, 10 MiB more were refused or strained is %v, want room", p.Strained())
	}
}
