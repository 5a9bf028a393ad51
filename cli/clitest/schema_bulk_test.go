package clitest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

func TestSchemasAreListedAndExportedWithoutARequestForEach(t *testing.T) {
	t.Parallel()
	const subjects = 20
	address, broker := runBroker(t, map[string]string{"balsa.http.listen": loopback.Any(t)})
	c := commands{t, address}
	for i := range subjects {
		c.feed(fmt.Sprint("schema register s", i), `"int"`)
	}
	c.feed("schema register s1", `"long"`)
	c.feed("schema register :.eu:s1", `"long"`)
	c.must("schema config s2 --compatibility full")
	c.must("schema delete s3")
	c.must("schema config s4 --mode readonly")

	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: broker.HTTPAddress()})
	var requests atomic.Int64
	var tooLarge atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if tooLarge.Load() && strings.HasSuffix(r.URL.Path, "/schemas") {
			http.Error(w, "the answer is too large", http.StatusInsufficientStorage)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	defer server.Close()

	for _, command := range []string{"schema list", "schema export"} {
		requests.Store(0)
		tooLarge.Store(false)
		together := c.must(command + " --http " + server.URL)
		if n := requests.Load(); n >= subjects {
			t.Errorf("%s sent %d requests, want fewer than its %d subjects", command, n, subjects)
		}

		tooLarge.Store(true)
		if singly := c.must(command + " --http " + server.URL); singly != together {
			t.Errorf("%s printed\n%s\nsubject by subject, want the same as at once:\n%s", command, singly, together)
		}
	}
}
