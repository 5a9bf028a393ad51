package s3

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/remote/s3/s3test"
)

const testID, testSecret, testToken = "the-key-id", "the-secret-key", "the-session-token"

// open returns a store whose server is the handler. Its credentials are in the environment.
func open(t *testing.T, handler http.Handler) *Store {
	return openAt(t, httptest.NewServer(handler), config.CredentialsFromEnvironment)
}

// openAt returns a store on a server, and closes both when the test ends.
func openAt(t *testing.T, server *httptest.Server, credentials string) *Store {
	t.Setenv("AWS_ACCESS_KEY_ID", testID)
	t.Setenv("AWS_SECRET_ACCESS_KEY", testSecret)
	t.Setenv("AWS_SESSION_TOKEN", testToken)
	t.Cleanup(server.Close)
	location, err := config.ParseRemoteLocation("s3://bucket/some/prefix?region=test&endpoint=" + server.URL)
	testkit.Must(t, err)
	s, err := Open(location, credentials)
	testkit.Must(t, err)
	t.Cleanup(s.Close)
	return s
}

func TestSuite(t *testing.T) { remotetest.Suite(t, open(t, s3test.Handler("bucket")), 1010) }

func TestHTTPSWithAPrivateAuthority(t *testing.T) {
	server := httptest.NewUnstartedServer(s3test.Handler("bucket"))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	err := openAt(t, server, config.CredentialsFromEnvironment).Put(t.Context(), "a/x", remote.Bytes(nil))
	if !errors.Is(err, remote.ErrDown) || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("with an unknown authority: %v", err)
	}

	path := filepath.Join(t.TempDir(), "ca.pem")
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	testkit.Must(t, os.WriteFile(path, authority, 0o600))
	t.Setenv("SSL_CERT_FILE", path)
	remotetest.Suite(t, openAt(t, server, config.CredentialsFromEnvironment), 10)
}

func TestErrorsNameTheCauseButNoSecret(t *testing.T) {
	for _, c := range []struct {
		status int
		code   string
		want   error
	}{
		{http.StatusForbidden, "SignatureDoesNotMatch", remote.ErrRefused},
		{http.StatusBadRequest, "ExpiredToken", remote.ErrRefused},
		{http.StatusForbidden, "QuotaExceeded", remote.ErrFull},
		{http.StatusInsufficientStorage, "XMinioStorageFull", remote.ErrFull},
		{http.StatusServiceUnavailable, "SlowDown", remote.ErrSlow},
		{http.StatusInternalServerError, "InternalError", remote.ErrDown},
		{http.StatusNotFound, "NoSuchBucket", remote.ErrDown},
	} {
		s := open(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s\n%s %s%s</Message></Error>",
				c.code, testID, testSecret, testToken, strings.Repeat(" long", 1000))
		}))
		err := s.Put(t.Context(), "a/x", remote.Bytes([]byte{1}))
		if !errors.Is(err, c.want) {
			t.Fatalf("%s: got %v, want %v", c.code, err, c.want)
		}
		text := err.Error()
		if !strings.Contains(text, c.code+": [hidden] [hidden] [hidden] long") || len(text) > 2*maxMessageBytes {
			t.Errorf("%s: the message is %q", c.code, text)
		}
	}
}

func TestOccasionalServerErrorsAreRetried(t *testing.T) {
	var requests atomic.Int32
	bucket := s3test.Handler("bucket")
	s := open(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%2 == 1 {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		bucket.ServeHTTP(w, r)
	}))
	testkit.Must(t, s.Put(t.Context(), "a/x", remote.Bytes([]byte("abc"))))
	if got, err := remotetest.ReadAll(t.Context(), s, "a/x", 3); string(got) != "abc" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestObjectIsReplacedDespiteALimitOfOneWriteASecond(t *testing.T) {
	var written atomic.Int64
	bucket := s3test.Handler("bucket")
	s := open(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if time.Since(time.UnixMilli(written.Load())) < time.Second {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		written.Store(time.Now().UnixMilli())
		bucket.ServeHTTP(w, r)
	}))
	for range 2 {
		testkit.Must(t, s.Put(t.Context(), "a/marker", remote.Bytes([]byte("abc"))))
	}
}

func TestContentThatChangesOnItsWayIsNotStored(t *testing.T) {
	s, passes := open(t, s3test.Handler("bucket")), 0
	err := s.Put(t.Context(), "a/x", remote.Body{Size: 1, Open: func() io.Reader {
		passes++
		return bytes.NewReader([]byte{byte(passes)})
	}})
	if _, found := remote.Stat(t.Context(), s, "a/x"); err == nil || !errors.Is(found, remote.ErrNotFound) {
		t.Errorf("put: %v; stat: %v", err, found)
	}
}

func TestIgnoredRangeIsAnError(t *testing.T) {
	bucket := s3test.Handler("bucket")
	s := open(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Range")
		bucket.ServeHTTP(w, r)
	}))
	testkit.Must(t, s.Put(t.Context(), "a/x", remote.Bytes([]byte("abc"))))
	if err := s.Get(t.Context(), "a/x", 1, make([]byte, 1)); !errors.Is(err, remote.ErrDown) {
		t.Errorf("got %v", err)
	}
}

func TestErrorDocumentWithStatusOKIsNoList(t *testing.T) {
	s := open(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("<Error><Code>InternalError</Code></Error>"))
	}))
	if err := s.List(t.Context(), "a/", func(remote.Object) error { return nil }); !errors.Is(err, remote.ErrDown) {
		t.Errorf("listing objects: got %v, want %v", err, remote.ErrDown)
	}
	if _, err := s.Clusters(t.Context()); !errors.Is(err, remote.ErrDown) {
		t.Errorf("listing clusters: got %v, want %v", err, remote.ErrDown)
	}
}

func TestMissingCredentialsSendNoRequest(t *testing.T) {
	s := open(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got %s", r.URL) }))
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	err := s.Put(t.Context(), "a/x", remote.Bytes(nil))
	if !errors.Is(err, remote.ErrRefused) || !strings.Contains(err.Error(), "AWS_SECRET_ACCESS_KEY") {
		t.Errorf("got %v", err)
	}
}

func TestHostAndEncryption(t *testing.T) {
	var seen atomic.Value
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		const header = "X-Amz-Server-Side-Encryption"
		seen.Store(strings.TrimSpace(r.Host + " " + r.Header.Get(header) + " " + r.Header.Get(header+"-Aws-Kms-Key-Id")))
	}))
	openAt(t, server, config.CredentialsFromEnvironment)
	dialer := tls.Dialer{Config: server.Client().Transport.(*http.Transport).TLSClientConfig}
	for url, want := range map[string]string{
		"bucket?endpoint=https://s3.eu-west-1.amazonaws.com": "bucket.s3.eu-west-1.amazonaws.com",
		"a.b.c?endpoint=https://s3.eu-west-1.amazonaws.com":  "s3.eu-west-1.amazonaws.com",
		"bucket?endpoint=https://s3.xx-new-9.amazonaws.com":  "bucket.s3.xx-new-9.amazonaws.com",
		"bucket?region=xx-new-9&encryption=AES256":           "bucket.s3.dualstack.xx-new-9.amazonaws.com AES256",
		"bucket?region=eu-west-1&kms-key=alias/k":            "bucket.s3.dualstack.eu-west-1.amazonaws.com aws:kms alias/k",
	} {
		location, err := config.ParseRemoteLocation("s3://" + url)
		testkit.Must(t, err)
		s, err := Open(location, config.CredentialsFromEnvironment)
		testkit.Must(t, err)
		s.transport.Proxy = nil // every connection goes to the test's server
		s.transport.DialTLSContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, server.Listener.Addr().String())
		}
		testkit.Must(t, s.Put(t.Context(), "a/x", remote.Bytes(nil)))
		if s.Close(); seen.Load() != want {
			t.Errorf("%s: the request has %q, want %q", url, seen.Load(), want)
		}
	}
}
