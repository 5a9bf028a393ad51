package listener

import (
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestClosedAdmissionServesOnlyAFewConnectionsThatCanLearnTheReason(t *testing.T) {
	s := newServer(nil, 0)
	explaining := echo("explaining", "")
	explaining.ChecksAdmission = true
	explains, silent := open(t, s, "PLAINTEXT", explaining), open(t, s, "PLAINTEXT", echo("silent", ""))
	local := open(t, s, Local, echo("local", ""))
	for cycle := range uint64(3) {
		s.Memory().Observe(memory.Measurement{Cycle: cycle, Live: memory.Unlimited})
	}
	expect := func(what, address, want string) {
		t.Helper()
		if got := ask(t, dial(t, address), "x"); got != want {
			t.Fatalf("%s got %q, want %q", what, got, want)
		}
	}

	expect("a client whose protocol cannot explain", silent, "")
	first := dial(t, explains)
	for i := 1; i < maxProbations; i++ {
		expect(fmt.Sprint("client ", i), explains, "explaining x")
	}
	expect("one client too many", explains, "")
	expect("the operator", local, "local x")

	testkit.Must(t, first.Close())
	testkit.Until(t, "a place is free", func() bool { return s.onProbation.Load() < maxProbations })
	expect("the next client", explains, "explaining x")
}
