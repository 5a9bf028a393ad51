package s3

import (
	"bytes"
	"context"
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
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/remote"
	"github.com/balsa-broker/balsa/remote/remotetest"
	"github.com/balsa-broker/balsa/remote/s3/s3test"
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

// The test's own server stands for the credentials endpoint of a container. The store cannot connect to any other.
func TestRoleCredentialsAreRenewed(t *testing.T) {
	var issued atomic.Int32
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n, expiry := issued.Add(1), time.Now().Add(time.Hour)
		if n == 1 {
			expiry = time.Now().Add(-time.Hour)
		}
		fmt.Fprintf(w, `{"AccessKeyId": "role-%d", "SecretAccessKey": "s", "Token": "t", "Expiration": %q}`,
			n, expiry.Format(time.RFC3339))
	}))
	defer endpoint.Close()
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", endpoint.URL)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "")
	t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")

	var signature atomic.Value
	bucket := s3test.Handler("bucket")
	s := openAt(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signature.Store(r.Header.Get("Authorization"))
		bucket.ServeHTTP(w, r)
	})), config.CredentialsFromRole)
	s.keys.role.Client.Transport = &http.Transport{
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, endpoint.Listener.Addr().String())
		},
	}
	for range 3 {
		testkit.Must(t, s.Put(t.Context(), "a/x", remote.Bytes(nil)))
	}
	if got := fmt.Sprint(signature.Load()); !strings.Contains(got, "Credential=role-2/") || issued.Load() != 2 {
		t.Errorf("after %d keys, the signature is %s", issued.Load(), got)
	}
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

func TestMissingCredentialsSendNoRequest(t *testing.T) {
	s := open(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got %s", r.URL) }))
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	err := s.Put(t.Context(), "a/x", remote.Bytes(nil))
	if !errors.Is(err, remote.ErrRefused) || !strings.Contains(err.Error(), "AWS_SECRET_ACCESS_KEY") || s.keys.role != nil {
		t.Errorf("got %v", err)
	}
}

func TestCredentialsFile(t *testing.T) {
	t.Setenv("AWS_PROFILE", "")
	path := filepath.Join(t.TempDir(), "credentials")
	synctest.Test(t, func(t *testing.T) {
		k := newKeys(path)
		for _, c := range []struct{ file, want string }{
			{"[other]\naws_secret_access_key=no\n[default]\naws_access_key_id = id\r\naws_secret_access_key = a=b\n", "a=b"},
			{"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=rotated\n#AWS_SECRET_ACCESS_KEY=old", "rotated"},
			{"[other]\naws_access_key_id=id\naws_secret_access_key=" + testSecret, ""},
			{testSecret, ""},
		} {
			testkit.Must(t, os.WriteFile(path, []byte(c.file), 0o600))
			time.Sleep(rereadInterval)
			v, err := k.cache.GetWithContext(nil)
			if v.SecretAccessKey != c.want || (c.want == "") != errors.Is(err, remote.ErrRefused) ||
				strings.Contains(fmt.Sprint(err), testSecret) {
				t.Errorf("%q: got %q, %v", c.file, v.SecretAccessKey, err)
			}
		}
	})
}
