package mirror_test

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestRuleM20FailoverClosesTheSource(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	first.produce("orders", "copied")
	second.create(first.address, 1)

	// The source cannot reach the standby, which must not keep it open.
	first.writeFile(name+".properties", "bootstrap.servers="+second.address+"\nsecurity.protocol=NONSENSE\n")
	second.do(api.MirrorFailover, all)
	second.produce("orders", "new")
	testkit.Until(t, "the source is closed", func() bool {
		m, err := first.api.Mirror(t.Context(), name, false)
		return err == nil && m.State == api.MirrorClosed
	})
	second.awaitRound()
	if err := first.tryProduce("orders", "stray"); !errors.Is(err, kerr.PolicyViolation) {
		t.Fatalf("a write to the old primary: %v, want %v", err, kerr.PolicyViolation)
	}

	first.writeFile(name+".properties", "bootstrap.servers="+second.address+"\n")
	second.reverse()
	first.reads("orders", "0:copied", "1:new")
}

func TestTrialFailoverLeavesTheSourceOpen(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	second.create(first.address, 1)
	second.do(api.MirrorFailover, trial)
	second.awaitRound()
	first.produce("orders", "still here")
	first.reads("orders", "0:still here")
}
