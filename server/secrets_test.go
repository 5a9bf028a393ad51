package server

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The data directory contains neither plain nor salted passwords, since a salted one is enough to log in. HTTP
// responses, and thus debug bundles, do not even contain the keys.
func TestNoPasswordIsStored(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	address, s := launch(t, map[string]string{"log.dirs": dir, "balsa.log.level": "debug"})
	if err := s.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	const password = "correct-horse-battery-staple"
	altered, err := kadm.NewClient(client(t, address)).AlterUserSCRAMs(t.Context(), nil,
		[]kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
	if err != nil || altered.Error() != nil {
		t.Fatal(err, altered.Error())
	}
	k := s.image().Users.ByName.Get("alice")[meta.ScramSHA256]
	salted, err := pbkdf2.Key(sha256.New, password, []byte(k.Salt), int(k.Iterations), sha256.Size)
	if err != nil {
		t.Fatal(err)
	}
	passwords := []string{password, string(salted)}
	keys := []string{k.StoredKey, k.ServerKey, k.Salt, s.image().Users.Secret}

	for _, path := range []string{
		"/v1/config", "/v1/cluster", "/v1/metadata", "/v1/raft", "/v1/log", "/v1/access", "/v1/goroutines", "/metrics", "/api/users", "/api/definitions",
	} {
		answer := httptest.NewRecorder()
		s.http.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
		if has(answer.Body.Bytes(), append(keys, passwords...)) {
			t.Errorf("%s tells a secret of a user", path)
		}
	}
	keysFound := false
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if has(content, passwords) {
			t.Errorf("%s has a password in it", path)
		}
		keysFound = keysFound || has(content, keys)
		return err
	})
	if err != nil || !keysFound {
		t.Error("the keys are not in the data folder, so this test looks in the wrong place:", err)
	}
}

// has searches for a secret in raw form and in the usual encodings.
func has(content []byte, secrets []string) bool {
	for _, s := range secrets {
		for _, spelling := range []string{s, base64.StdEncoding.EncodeToString([]byte(s)), base64.RawURLEncoding.EncodeToString([]byte(s)), hex.EncodeToString([]byte(s))} {
			if bytes.Contains(content, []byte(spelling)) {
				return true
			}
		}
	}
	return false
}
