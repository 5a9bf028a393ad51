package server

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func serve(s *Server, method, path string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	s.http.Handler().ServeHTTP(response, httptest.NewRequest(method, path, nil))
	return response
}

// withBucket starts a broker whose bucket is served by the handler, and waits until the broker is ready.
func withBucket(t *testing.T, secret string, handler http.HandlerFunc) (address string, s *Server) {
	bucket := httptest.NewServer(handler)
	t.Cleanup(bucket.Close)
	credentials := filepath.Join(t.TempDir(), "credentials")
	content := fmt.Sprintf("aws_access_key_id=%s-id\naws_secret_access_key=%[1]s-key\naws_session_token=%[1]s-token\n", secret)
	testkit.Must(t, os.WriteFile(credentials, []byte(content), 0o600))
	address, s = launch(t, map[string]string{
		"balsa.remote.url": "s3://bucket?region=test&endpoint=" + bucket.URL, "balsa.remote.credentials": credentials,
		"balsa.remote.timeout.ms": "3600000", "balsa.log.level": "debug",
	})
	testkit.Must(t, s.WaitReady(t.Context()))
	return address, s
}

func TestRuleT6BrokerStartsAndStopsWhileTheBucketHangs(t *testing.T) {
	t.Parallel()
	asked := make(chan struct{}, 1)
	address, _ := withBucket(t, "secret", func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
		select {
		case asked <- struct{}{}:
		default:
		}
		<-r.Context().Done()
	})
	<-asked
	producer := client(t, address, kgo.AllowAutoTopicCreation())
	testkit.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
}

func TestBucketCredentialsAreNeverShown(t *testing.T) {
	t.Parallel()
	const secret = "very-secret"
	_, s := withBucket(t, secret, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>denied: %s %s</Message></Error>",
			r.Header.Get("X-Amz-Security-Token"), r.Header.Get("Authorization"))
	})
	testkit.Until(t, "the refusal is reported", func() bool {
		return strings.Contains(serve(s, http.MethodGet, "/v1/remote").Body.String(), "denied: [hidden]")
	})
	for _, path := range []string{"/v1/remote", "/v1/backups", "/v1/backups/status", "/v1/config", "/v1/log", "/metrics"} {
		if body := serve(s, http.MethodGet, path).Body.String(); strings.Contains(body, secret) {
			t.Errorf("%s shows a credential", path)
		}
	}
	if got := serve(s, http.MethodPost, "/v1/remote/marker"); !strings.Contains(got.Body.String(), api.RemoteHeader) {
		t.Errorf("a change without its header: %d %s", got.Code, got.Body)
	}
}
