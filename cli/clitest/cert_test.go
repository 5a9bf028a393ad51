package clitest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// cert runs a cert command and returns its exit code and output.
func cert(t *testing.T, args ...string) (int, string) {
	t.Helper()
	var out bytes.Buffer
	code := cli.Run(context.Background(), append([]string{"balsa", "cert"}, args...), strings.NewReader(""), &out, &out)
	return code, out.String()
}

func TestCertCreate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "secure")
	must := func(want int, args ...string) string {
		t.Helper()
		code, out := cert(t, append([]string{"create", dir}, args...)...)
		if code != want {
			t.Fatalf("%v: exit code %d, want %d: %s", args, code, want, out)
		}
		return out
	}
	read := func(name string) string {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(dir, name))
		testkit.Must(t, err)
		return string(b)
	}
	must(base.ExitOK, "--hosts", "broker-1,broker-2", "--also", "kafka.example.com")
	for name, mode := range map[string]os.FileMode{
		"ca.crt": 0o644, "ca.key": 0o600, "broker-1.pem": 0o600, "broker-2.pem": 0o600, "gossip.keys": 0o600, "users": 0o600, "admin.password": 0o600, "client.properties": 0o600,
	} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode() != mode {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	if !strings.Contains(read("client.properties"), `password="`+strings.TrimSpace(read("admin.password"))+`"`) {
		t.Error("client.properties has another password than admin.password")
	}

	// Existing files are kept unless --force is given.
	ca, first := read("ca.crt"), read("broker-1.pem")
	must(base.ExitExists, "--hosts", "broker-3,broker-1")
	if _, err := os.Stat(filepath.Join(dir, "broker-3.pem")); err == nil {
		t.Error("a command that was refused has written files")
	}
	must(base.ExitOK, "--hosts", "broker-3", "--clients", "alice")
	if read("broker-1.pem") != first {
		t.Error("broker-1.pem was replaced")
	}
	must(base.ExitOK, "--hosts", "broker-1", "--force", "--days", "3")
	if read("broker-1.pem") == first || read("ca.crt") != ca {
		t.Error("--force replaces the certificate of a host, and not the authority")
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca))
	for file, host := range map[string]string{"broker-1.pem": "localhost", "broker-2.pem": "kafka.example.com", "broker-3.pem": "127.0.0.1", "alice.pem": ""} {
		pair, err := auth.ReadKeyPair(filepath.Join(dir, file), filepath.Join(dir, file))
		testkit.Must(t, err)
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}})
			if (err == nil) != (host != "" || usage == x509.ExtKeyUsageClientAuth) {
				t.Errorf("%s for use %d: %v", file, usage, err)
			}
		}
	}
	must(base.ExitUsage)
	must(base.ExitUsage, "--hosts", "broker-1:9092/x")
	must(base.ExitUsage, "--hosts", "broker-9", "--days", "0")
	testkit.Must(t, os.Remove(filepath.Join(dir, "ca.key")))
	if out := must(base.ExitFailed, "--hosts", "broker-4"); !strings.Contains(out, "not ca.key") {
		t.Error(out)
	}
}

func TestCertShow(t *testing.T) {
	dir := t.TempDir()
	if code, out := cert(t, "create", dir, "--hosts", "localhost"); code != base.ExitOK {
		t.Fatal(out)
	}
	file, ca := filepath.Join(dir, "localhost.pem"), filepath.Join(dir, "ca.crt")
	pair, err := tls.LoadX509KeyPair(file, file)
	testkit.Must(t, err)
	serve := func(wrap func(net.Conn) net.Conn) string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for {
				nc, err := l.Accept()
				if err != nil {
					return
				}
				go func() { _, _ = io.WriteString(wrap(nc), "hello"); _ = nc.Close() }()
			}
		}()
		return l.Addr().String()
	}
	encrypted := serve(func(nc net.Conn) net.Conn { return tls.Server(nc, &tls.Config{Certificates: []tls.Certificate{pair}}) })
	plain := serve(func(nc net.Conn) net.Conn { return nc })
	late := filepath.Join(dir, "late.pem")
	if code, out := cert(t, "create", dir, "--hosts", "late", "--days", "3"); code != base.ExitOK {
		t.Fatal(out)
	}
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{file}, base.ExitOK, "localhost, 127.0.0.1"},
		{[]string{file, "--ca-file", ca}, base.ExitOK, "days left"},
		{[]string{ca}, base.ExitOK, "signs other certificates"},
		{[]string{late}, base.ExitUnhealthy, "expires in 2 days"},
		{[]string{file, "--ca-file", "../../service/auth/testdata/pem/ca.crt"}, base.ExitUnhealthy, "is not in --ca-file"},
		{[]string{encrypted, "--ca-file", ca, "-o", "json"}, base.ExitOK, `"problems": []`},
		{[]string{encrypted}, base.ExitUnhealthy, "use --ca-file to trust it"},
		{[]string{plain}, base.ExitFailed, "does not speak TLS"},
		{[]string{"../../service/auth/testdata/pem/pkcs1.key"}, base.ExitFailed, "there is no certificate"},
		{[]string{filepath.Join(dir, "nowhere")}, base.ExitFailed, "no such file"},
		{[]string{file, "--ca-file", filepath.Join(dir, "nowhere")}, base.ExitUsage, "no such file"},
	} {
		if code, out := cert(t, append([]string{"show"}, c.args...)...); code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("%v: exit code %d, want %d and %q:\n%s", c.args, code, c.code, c.want, out)
		}
	}
}
