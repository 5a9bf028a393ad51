package clitest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestUserSecret(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	// The broker closes a connection after a wrong signature, so each attempt uses a new one.
	signs := func(secret string) bool {
		s.rocket["alice"] = rocketmqtest.Dial(t, s.rocketAddress)
		s.rocket["alice"].Sign("alice", secret)
		err := s.rocketMQ("alice", wire.GetRoute, wire.Text("topic", wire.ReplyTopic))
		if !errors.Is(err, errRefused) {
			s.check(err)
		}
		return err == nil
	}
	old := s.generateSecret("alice")
	if !signs(old) {
		t.Error("the generated secret does not work")
	}
	file := filepath.Join(t.TempDir(), "secret")
	s.check(os.WriteFile(file, []byte("from a file\n"), 0o600))
	if out := s.must("user secret alice --secret-file " + file); strings.Contains(out, "from a file") || signs(old) {
		t.Errorf("the new secret is shown, or the old one still works: %s", out)
	}
	if !signs("from a file") {
		t.Error("the new secret does not work")
	}
	s.must("user secret alice --remove")
	if signs("from a file") {
		t.Error("the removed secret still works")
	}

	s.must("acl allow alice read --group billing")
	for group, want := range map[string]string{"billing": "alice may write", "other": `needs read on group "other"`} {
		if out := s.must("acl explain alice write rocketmq-topic:%RETRY%" + group); !strings.Contains(out, want) {
			t.Errorf("want %q in: %s", want, out)
		}
	}
}
