package meta

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAllowRulesAreDeletedWithTheirUser(t *testing.T) {
	add := UserChange{"alice", ScramSHA256, sha256Credential("1")}
	remove := UserChange{"alice", ScramSHA256, nil}
	rule := func(principal string, allow bool) ACL {
		return ACL{
			Type: kmsg.ACLResourceTypeTopic, Name: "orders",
			Principal: principal, Host: "*", Operation: kmsg.ACLOperationRead, Allow: allow,
		}
	}
	for _, c := range []struct {
		what    string
		level   int16
		changes []UserChange
		want    int
	}{
		{"a deletion", ClosedLevel, []UserChange{remove}, 2},
		{"a deletion among older brokers", ClosedLevel - 1, []UserChange{remove}, 3},
		{"a replacement in one command", ClosedLevel, []UserChange{remove, add}, 3},
		{"the deletion of a name without a password", ClosedLevel, []UserChange{{"bob", ScramSHA256, nil}}, 3},
	} {
		img := NewImage()
		img.Features = Features{Epoch: 1, Levels: map[string]int16{FeatureBalsa: c.level}}
		commands := []Command{
			SetUsers{Secret: "x", Changes: []UserChange{add}},
			SetACLs{Add: []ACL{rule("User:alice", true), rule("User:alice", false), rule("User:bob", true)}},
			SetParameters{Changes: []Parameter{Permission{VHost: DefaultVHost, User: "alice", Read: ".*"}.Parameter()}},
			SetUsers{Changes: c.changes},
		}
		img = Batch(img, []uint64{1, 2, 3, 4}, commands, func(_ int, _ any, err error) {
			if err != nil {
				t.Fatal(err)
			}
		})
		if got := img.AllACLs(); len(got) != c.want {
			t.Errorf("%s leaves %v, want %d rules", c.what, got, c.want)
		}
		if _, kept := img.Permission(DefaultVHost, "alice"); kept != (c.want == 3) {
			t.Errorf("after %s, the user's permission exists is %v, want %v", c.what, kept, !kept)
		}
	}
}
