package kafka

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

func scramUser(name, password string, mechanism kadm.ScramMechanism) kadm.UpsertSCRAM {
	return kadm.UpsertSCRAM{User: name, Mechanism: mechanism, Iterations: 4096, Password: password}
}

func TestAlterUserScramCredentials(t *testing.T) {
	adm, n := kadmClient(t)
	if altered, err := adm.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{scramUser("alice", "pass", kadm.ScramSha256)}); err != nil ||
		!errors.Is(altered["alice"].Err, kerr.UnsupportedVersion) || !strings.Contains(altered["alice"].ErrMessage, "balsa feature upgrade") {
		t.Fatal(altered, err)
	}
	n.secured(t)
	altered, err := adm.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "nobody", Mechanism: kadm.ScramSha256}}, []kadm.UpsertSCRAM{
		scramUser("alice", "pass", kadm.ScramSha256), scramUser("alice", "pass", kadm.ScramSha512), scramUser("bob", "pass", kadm.ScramSha256),
		scramUser("twice", "a", kadm.ScramSha256), scramUser("twice", "b", kadm.ScramSha256), scramUser("*", "pass", kadm.ScramSha256),
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]error{
		"alice": nil, "bob": nil, "nobody": kerr.ResourceNotFound, "twice": kerr.DuplicateResource, "*": kerr.UnacceptableCredential,
	} {
		if !errors.Is(altered[name].Err, want) {
			t.Errorf("%s: %v, want %v", name, altered[name].Err, want)
		}
	}
	users := n.Image().Users
	if users.ByName.Len() != 2 || len(users.ByName.Get("alice")) != 2 {
		t.Fatalf("%+v", users)
	}
	guard := auth.New(auth.Options{Config: config.Default, Image: n.Image})
	if id, err := guard.Password(t.Context(), "10.0.0.1", "alice", "pass"); err != nil || id.Principal != "User:alice" {
		t.Error("the password does not fit the keys:", id, err)
	}
	described, err := adm.DescribeUserSCRAMs(t.Context())
	if err != nil || len(described) != 2 || len(described["alice"].CredInfos) != 2 || described["bob"].CredInfos[0].Iterations != meta.MinIterations {
		t.Errorf("%+v, %v", described, err)
	}
	if _, err := adm.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "bob", Mechanism: kadm.ScramSha256}},
		nil); err != nil || n.Image().Users.ByName.Get("bob") != nil {
		t.Error(err, n.Image().Users)
	}
	if described, err = adm.DescribeUserSCRAMs(t.Context(), "bob", "alice"); err != nil || !errors.Is(described["bob"].Err, kerr.ResourceNotFound) || described["alice"].Err != nil {
		t.Errorf("%+v, %v", described, err)
	}
}
