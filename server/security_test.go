package server

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

// userFile writes a file for balsa.first.users.location.
func userFile(t *testing.T, name, password string) string {
	t.Helper()
	c := auth.NewCredential(meta.ScramSHA256, password)
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	line := fmt.Sprintf("%s:SCRAM-SHA-256:%d:%s:%s:%s\n", name, c.Iterations, encode(c.Salt), encode(c.StoredKey), encode(c.ServerKey))
	file := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(file, []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// local is a client of the local socket.
func local(t *testing.T, dataDir string) *kadm.Client {
	t.Helper()
	return kadm.NewClient(client(t, "127.0.0.1:9092", kgo.Dialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return DialLocal(ctx, filepath.Join(dataDir, LocalSocket))
	})))
}

// The first user can log in as soon as the broker is ready. A local operator needs no password, and deleting the user
// ends its sessions.
func TestFirstUserAndLocalSocket(t *testing.T) {
	t.Parallel()
	for name, folder := range map[string]string{"short": "data", "longer than a socket's path may be": strings.Repeat("long", 40)} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), folder)
			if err := os.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, LocalSocket), nil, 0o600); err != nil { // a stale file from a dead process
				t.Fatal(err)
			}
			address, s := launch(t, map[string]string{
				"log.dirs": dir, "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "balsa.first.users.location": userFile(t, "admin", "right"),
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := s.WaitReady(ctx); err != nil {
				t.Fatal(err)
			}
			for file, mode := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, LocalSocket): 0o600} {
				if info, err := os.Stat(file); err != nil || info.Mode().Perm() != mode {
					t.Errorf("%s: %v, %v, want %v", file, info, err, mode)
				}
			}
			if err := client(t, address, kgo.SASL(scram.Auth{User: "admin", Pass: "wrong"}.AsSha256Mechanism())).Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
				t.Errorf("a wrong password: %v", err)
			}
			admin := client(t, address, kgo.SASL(scram.Auth{User: "admin", Pass: "right"}.AsSha256Mechanism()))
			if err := admin.Ping(ctx); err != nil {
				t.Fatal(err)
			}
			deleted, err := local(t, dir).AlterUserSCRAMs(ctx, []kadm.DeleteSCRAM{{User: "admin", Mechanism: kadm.ScramSha256}}, nil)
			if err != nil || deleted.Error() != nil {
				t.Fatal(err, deleted.Error())
			}
			for err := admin.Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed); err = admin.Ping(ctx) {
				if ctx.Err() != nil {
					t.Fatalf("a deleted user goes on: %v", err)
				}
			}
		})
	}
}

func TestFileOfFirstUsersIsMissing(t *testing.T) {
	b, err := config.NewBroker(map[string]string{
		"log.dirs": t.TempDir(), "listeners": "PLAINTEXT://127.0.0.1:0", "balsa.cluster.listen": "127.0.0.1:0", "balsa.gossip.listen": "127.0.0.1:0",
		"balsa.http.listen": "", "balsa.amqp.listen": "", "balsa.first.users.location": "/does/not/exist",
	})
	if err != nil {
		t.Fatal(err)
	}
	s, err := Start(t.Context(), Options{Config: b})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Stop() }()
	if setting, ok := errors.AsType[*SettingError](<-s.Failed()); !ok || !strings.Contains(setting.Error(), "balsa.first.users.location=/does/not/exist") {
		t.Errorf("got %v", setting)
	}
}
