package meta

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func imageAtLevel(level int16) *Image {
	img := NewImage()
	img.Features = Features{Epoch: 1, Levels: map[string]int16{FeatureBalsa: level}}
	return img
}

func denial(principal, host string, op kmsg.ACLOperation) ACL {
	return ACL{ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: "t"}, ACLRule{Principal: principal, Host: host, Operation: op}}
}

func TestRulesThatMatchNothingAreRefusedButStillApplied(t *testing.T) {
	for _, a := range []ACL{
		denial("User:a", "localhost", kmsg.ACLOperationRead), denial("User:a", "10.0.*.*", kmsg.ACLOperationRead),
		denial("User:a", "10.0.0.0/33", kmsg.ACLOperationRead), denial("User:a", "::ffff:10.0.0.0/104", kmsg.ACLOperationRead),
		denial("User:a", "10.0.0.1:9092", kmsg.ACLOperationRead), denial("User:a,User:b", "*", kmsg.ACLOperationRead),
	} {
		if a.CheckNew() == nil {
			t.Errorf("%s is accepted", a)
		}
		if img, _, err := Apply(imageAtLevel(TrustLevel), 1, SetACLs{Add: []ACL{a}}); err != nil || img.ACLs.Count != 1 {
			t.Errorf("an old log entry with %s: %v", a, err)
		}
	}
}

func TestRangesAndTwoPhaseCommitAreAccepted(t *testing.T) {
	twoPhase := denial("User:a", "*", ACLOperationTwoPhaseCommit)
	for _, a := range []ACL{denial("User:CN=a,O=b", "10.0.0.0/8", kmsg.ACLOperationRead), twoPhase} {
		if err := a.CheckNew(); err != nil {
			t.Errorf("checking %s returned %v, want no error", a, err)
		}
	}
	if _, _, err := Apply(imageAtLevel(TrustLevel-1), 1, SetACLs{Add: []ACL{twoPhase}}); err == nil {
		t.Error("an operation is applied that older brokers refuse")
	}
}
