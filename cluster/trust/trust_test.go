package trust

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const shared = "a shared secret of at least 32 characters"

func fileWith(t *testing.T, content string) string {
	file := filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(file, []byte(content), 0o600))
	return file
}

func openWith(t *testing.T, dir, secret string) *Keeper {
	b, err := config.NewBroker(map[string]string{secretSetting: fileWith(t, secret)})
	testkit.Must(t, err)
	k, err := Open(t.Context(), Options{Config: b, FS: vfs.OS(), DataDir: dir, Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	testkit.Must(t, k.Save())
	return k
}

// Brokers of all versions must derive the same keys, or a new broker could not join with the secret.
func TestDerivationIsStable(t *testing.T) {
	k := openWith(t, t.TempDir(), "\ufeff "+shared+"\r\n")
	v := k.view.Load()
	got := strings.Join([]string{
		k.Presented(), k.FirstPassword(), v.clients.Certificate.Subject.CommonName,
		v.authorities[0].Certificate.Subject.CommonName, credential{Secret: v.gossip[0]}.fingerprint(),
	}, "\n")
	const want = "ae10f3cf70fb944e661965491b602506\nVEX7UUYW2LU7DXZFH652EWPDKM6VZ47I\nBalsa CA f56bb928\n" +
		"Balsa brokers 798a24d4\nd2bcd335470ee6ea574bc4dee49d2be8"
	if got != want {
		t.Errorf("the secret yields\n%s\nwant\n%s", got, want)
	}
}

func TestInvalidFiles(t *testing.T) {
	for content, want := range map[string]string{
		shared[:31] + "\n\n":                      "at least 32 characters",
		tokenPrefix + strings.Repeat("A", 40):     "incomplete",
		`{"token": "` + tokenPrefix + shared:      "nothing else",
		"-----BEGIN CERTIFICATE-----\n" + shared:  "not a secret",
		strings.Repeat("\x00\x01\x02\xff", 10):    "not text",
		strings.Repeat(shared, maxSecretBytes/10): "secret",
	} {
		if err := CheckFile(fileWith(t, content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("checking a file with %.50q: %v, want %q", content, err, want)
		}
	}
}

// A mistyped secret can be corrected until the broker has joined. A member ignores the file.
func TestFileCountsUntilTheBrokerJoins(t *testing.T) {
	dir := t.TempDir()
	mistyped, corrected := openWith(t, dir, shared+"!").Presented(), openWith(t, dir, shared).Presented()
	member := datadir.Identity{Format: datadir.FormatVersion, NodeID: 1, Incarnation: 1, ClusterID: "cluster"}
	testkit.Must(t, member.Save(vfs.OS(), dir))
	if later := openWith(t, dir, shared+"?").Presented(); mistyped == corrected || later != corrected {
		t.Errorf("three secrets gave %s, %s and %s, want only the first to differ", mistyped, corrected, later)
	}

	// The peers of a member without credentials may still send plaintext.
	testkit.Must(t, os.Remove(filepath.Join(dir, datadir.SecretsFile)))
	if got := openWith(t, dir, shared).Stage(); got != api.SecurityAccept {
		t.Errorf("a member that gets the secret is at the stage %s, want accept", got)
	}
}

// A member checks a token itself, and never answers one of the old generation with the new credential.
func TestMemberChecksTokens(t *testing.T) {
	k := openWith(t, t.TempDir(), shared)
	old := k.view.Load().Keys[0].credential
	private, err := newPrivateKey()
	testkit.Must(t, err)
	request := func(lifetime time.Duration) joinRequest {
		text, err := k.NewToken(lifetime)
		testkit.Must(t, err)
		token, err := parseToken(text.Token)
		testkit.Must(t, err)
		public := private.PublicKey().Bytes()
		return joinRequest{ID: token.id, PublicKey: public, Proof: token.proof("request", public)}
	}
	valid, expired := request(time.Hour), request(-time.Hour)
	extended := expired
	extended.ID = valid.ID
	for name, r := range map[string]joinRequest{"expired": expired, "extended": extended, "empty": {}} {
		if _, err := k.admit(r); err == nil {
			t.Errorf("an %s token is accepted, want a refusal", name)
		}
	}

	next := newCredential()
	testkit.Must(t, k.change(func(s state) (state, bool) {
		s, err := s.accepting(next, 2)
		return s, err == nil
	}))
	response, err := k.admit(valid)
	testkit.Must(t, err)
	if got, err := unseal(private, response.Sealed); err != nil || !bytes.Equal(got.Secret, old.Secret) {
		t.Errorf("a token during the distribution: %v, want the old credential", err)
	}
	send := meta.CredentialPlan{Generation: 2, Step: meta.StepSend, Key: next.fingerprint()}
	testkit.Must(t, k.change(func(s state) (state, bool) { return s.following(send) }))
	if _, err := k.admit(valid); err == nil {
		t.Error("a token of the old generation is accepted, want a refusal")
	}
}

// A restarted broker reads old steps from the metadata log again.
func TestEarlierStepsHaveNoEffect(t *testing.T) {
	first, abandoned, third := newCredential(), newCredential(), newCredential()
	s := state{Stage: api.SecurityRequire, Keys: []key{{credential: first}, {abandoned, 2}, {third, 3}}}
	s, _ = s.following(meta.CredentialPlan{Generation: 3, Step: meta.StepSend, Key: third.fingerprint()})
	s, taken := s.following(meta.CredentialPlan{Generation: 1, Step: meta.StepRequire, Key: first.fingerprint()})
	if taken || len(s.Keys) != 2 || s.index(third.fingerprint()) != 0 || s.index(first.fingerprint()) != 1 {
		t.Errorf("after an old step: taken %v with %d keys, want the third and the first key", taken, len(s.Keys))
	}
}
