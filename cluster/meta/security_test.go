package meta

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func sha256Credential(salt string) *Credential {
	return &Credential{Iterations: MinIterations, Salt: salt, StoredKey: strings.Repeat("s", 32), ServerKey: strings.Repeat("k", 32)}
}

func TestUsers(t *testing.T) {
	w := &world{t, atLevel(t, SecurityLevel)}
	create := SetUsers{Secret: "x", Changes: []UserChange{{"alice", ScramSHA256, sha256Credential("1")}, {"bob", ScramSHA256, sha256Credential("2")}}}
	w.must(create)
	first := w.img.Users
	w.must(SetUsers{Secret: "other", Changes: []UserChange{{"alice", ScramSHA256, sha256Credential("3")}, {"bob", ScramSHA256, nil}}})
	if u := w.img.Users; u.Secret != "x" || u.ByName.Len() != 1 || u.ByName.Get("alice")[ScramSHA256].Salt != "3" ||
		first.ByName.Get("alice")[ScramSHA256].Salt != "1" {
		t.Errorf("%+v, before %+v", u, first)
	}
	again, err := DecodeImage(EncodeImage(w.img))
	if err != nil || !bytes.Equal(EncodeImage(again), EncodeImage(w.img)) ||
		again.Users.ByName.Get("alice")[ScramSHA256].Salt != "3" {
		t.Error(again, err)
	}
	w.must(SetUsers{Changes: []UserChange{{"alice", ScramSHA256, nil}}})
	w.must(SetUsers{Changes: []UserChange{{"alice", ScramSHA256, nil}}}) // its answer may have been lost
	if w.img.Users.ByName.Len() != 0 || w.img.Users.Secret != "x" {
		t.Errorf("%+v", w.img.Users)
	}
	before := w.img.Users
	few := *sha256Credential("1")
	few.Iterations = 4095
	for _, c := range []UserChange{
		{"alice", 3, nil},
		{"*", ScramSHA256, sha256Credential("1")},
		{"anonymous", ScramSHA256, sha256Credential("1")},
		{"", ScramSHA256, sha256Credential("1")},
		{"a\n", ScramSHA256, sha256Credential("1")},
		{"a", 3, sha256Credential("1")},
		{"a", ScramSHA512, sha256Credential("1")},
		{"a", ScramSHA256, &few},
	} {
		if _, err := w.do(SetUsers{Changes: []UserChange{{"good", ScramSHA256, sha256Credential("1")}, c}}); err == nil || w.img.Users != before {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if _, _, err := Apply(atLevel(t, SecurityLevel-1), 9, create); !errors.Is(err, ErrUnsupported) {
		t.Errorf("below balsa.version %d: %v", SecurityLevel, err)
	}
}

func TestACLs(t *testing.T) {
	acl := func(name, principal string, op kmsg.ACLOperation, allow bool) ACL {
		return ACL{ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: name}, ACLRule{Principal: principal, Host: "*", Operation: op, Allow: allow}}
	}
	a, b, c := acl("t", "User:a", kmsg.ACLOperationRead, true), acl("t", "User:a", kmsg.ACLOperationRead, false), acl("u", "User:b", kmsg.ACLOperationAll, true)
	w := &world{t, atLevel(t, SecurityLevel)}
	w.must(SetACLs{Add: []ACL{c, b, a, a}})
	first := w.img.ACLs
	if first.Count != 3 || len(first.ByResource.Get(a.ACLResource)) != 2 {
		t.Fatalf("%+v", first)
	}
	again, err := DecodeImage(EncodeImage(w.img))
	if err != nil || !bytes.Equal(EncodeImage(again), EncodeImage(w.img)) || again.ACLs.Count != 3 {
		t.Error(again, err)
	}
	w.must(SetACLs{Remove: []ACL{a, a, acl("v", "User:a", kmsg.ACLOperationRead, true)}, Add: []ACL{c}})
	if got := w.img.ACLs; got.Count != 2 || got.ByResource.Len() != 2 || len(first.ByResource.Get(a.ACLResource)) != 2 {
		t.Errorf("%+v, before %+v", got, first)
	}
	w.must(SetACLs{Remove: []ACL{b, c}})
	if w.img.ACLs != nil {
		t.Errorf("%+v", w.img.ACLs)
	}
	for _, bad := range []func(*ACL){
		func(a *ACL) { a.Type = kmsg.ACLResourceTypeAny }, func(a *ACL) { a.Name = "" }, func(a *ACL) { a.Type = kmsg.ACLResourceTypeCluster },
		func(a *ACL) { a.Principal = "alice" }, func(a *ACL) { a.Principal = "Group:a" }, func(a *ACL) { a.Host = "" }, func(a *ACL) { a.Operation = kmsg.ACLOperationAny },
	} {
		wrong := a
		bad(&wrong)
		if _, err := w.do(SetACLs{Add: []ACL{a, wrong}}); !errors.Is(err, ErrInvalid) || w.img.ACLs != nil {
			t.Errorf("%+v: %v", wrong, err)
		}
	}
}
