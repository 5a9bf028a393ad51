package clitest

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// recordedExport exports the topic that Confluent's registry has written, with some more deletions and settings.
func recordedExport(t *testing.T) string {
	c := commands{t, testBroker(t, nil)}
	records, err := os.ReadFile("../../service/schema/testdata/schemas-topic.jsonl")
	testkit.Must(t, err)
	c.must("topic create _schemas -p 1 -c cleanup.policy=compact")
	c.feed("produce _schemas --input json", string(records))
	c.must("schema adopt")
	c.feed("schema register z", orderSchema)
	c.feed("schema register a -r Order=z", `["null","Order"]`)
	c.must("schema delete a")
	c.must("schema delete z")
	c.must("schema config :.eu: --compatibility full --mode readonly")
	c.must("schema config users --normalize --mode readonly")
	c.must("schema config --compatibility forward --mode readonly")
	return c.must("schema export", `"deleted": true`, `"PII"`, `":.eu:user"`, `"LENIENT"`, `"references"`, `"guid"`)
}

func TestImportReproducesTheExport(t *testing.T) {
	t.Parallel()
	exported := recordedExport(t)
	c := commands{t, testBroker(t, nil)}
	c.answers(exported, "schema import -", 0, "sets the mode of the registry to READONLY", "0 versions already")
	c.answers(exported, "schema import -", 0, "0 versions and 0 settings imported")
	if again := c.must("schema export"); again != exported {
		t.Errorf("got\n%s\nwant\n%s", again, exported)
	}
}

// Each run loses its connection after a few more changes than the last one, so that it cannot even restore the modes.
func TestInterruptedImportCanBeRepeated(t *testing.T) {
	t.Parallel()
	exported := recordedExport(t)
	address, broker := runBroker(t, map[string]string{"balsa.http.listen": loopback.Any(t)})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: broker.HTTPAddress()})
	var changesLeft atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && changesLeft.Add(-1) < 0 {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	defer server.Close()
	c := commands{t, address}
	for changes := int64(1); ; changes++ {
		changesLeft.Store(changes)
		code, _, stderr := c.runWith(exported, "schema import - --http "+server.URL)
		if code == 0 && changes > 5 {
			break
		}
		if code != base.ExitUnreachable || !strings.Contains(stderr, "can be repeated") {
			t.Fatalf("after %d changes: exit code %d\n%s", changes, code, stderr)
		}
	}
	if again := c.must("schema export"); again != exported {
		t.Errorf("got\n%s\nwant\n%s", again, exported)
	}
}

func TestImportReportsWhatItCannotDo(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.feed("schema register a", `"int"`)
	c.must("schema config a --mode readonly")
	file := func(subject string, version, id int, schema string) string {
		return fmt.Sprintf(`{"balsa_schema_export":1,"versions":[{"subject":%q,"version":%d,"id":%d,"schema":%q},
			{"subject":"z","version":5,"id":50,"schema":"\"long\""}]}`, subject, version, id, schema)
	}
	c.answers("{}", "schema import -", base.ExitUsage, "not the output of balsa schema export")
	c.answers(file("z", 5, 2, `"int"`), "schema import -", base.ExitUsage, "z:5 occurs twice")
	c.answers(file("a", 1, 2, `"int"`), "schema import -", base.ExitFailed, "a:1 has the ID 1 instead of 2")
	c.answers(file("b", 1, 1, `"float"`), "schema import -", base.ExitFailed, "another schema in a:1")
	c.answers(file("a", 2, 2, `"long"`), "schema import -", base.ExitFailed, "a is in the mode READONLY")
	c.fails("schema get z", base.ExitNotFound, "z")
	withMode := `{"settings":[{"subject":"a","mode":"READONLY"}],` + file("a", 2, 2, `"nonsense"`)[1:]
	c.answers(withMode, "schema import -", base.ExitFailed, "nonsense", "a:2 is missing")
	c.must("schema config a", "READONLY")
	c.must("schema config z", "READWRITE")
	c.answers(file("a", 1, 1, `{ "type": "int" }`), "schema import -", 0, "2 versions already present")
}

// The other registry has no contexts and no modes, and does not say in a version whether it is deleted.
func TestExportFromAnotherRegistry(t *testing.T) {
	t.Parallel()
	responses := map[string]string{
		"/api/subjects?deleted=true&subjectPrefix=%3A%2A%3A": `[]`,

		"/api/subjects?deleted=true":                  `["a/b"]`,
		"/api/subjects/a%2Fb/versions":                `[2]`,
		"/api/subjects/a%2Fb/versions?deleted=true":   `[2,1]`,
		"/api/subjects/a%2Fb/versions/1?deleted=true": `{"id":7,"schema":"\"int\"","references":[],"metadata":null}`,
		"/api/subjects/a%2Fb/versions/2?deleted=true": `{"id":9,"schema":"{ \"type\": \"long\" }"}`,
		"/api/config": `{"compatibilityLevel":"NONE","validateFields":false}`,
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch user, password, _ := r.BasicAuth(); {
		case user+":"+password != "ann:secret" && r.Header.Get("Authorization") != "Bearer secret":
			w.WriteHeader(http.StatusUnauthorized)
		case responses[r.RequestURI] == "":
			http.NotFound(w, r)
		default:
			fmt.Fprint(w, responses[r.RequestURI])
		}
	}))
	defer server.Close()
	c, secret := commands{t, testBroker(t, nil)}, writeFile(t, "secret\n")
	c.fails("schema export --from "+server.URL, base.ExitRefused, "--from-ca-file")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	export := "schema export --from-ca-file " + writeFile(t, string(ca)) + " --from " + server.URL
	c.fails(export+"/api", base.ExitRefused, "--from-user")
	c.fails(strings.Replace(export, "://", "://ann:secret@", 1), base.ExitFailed, "no schema registry at "+server.URL)
	c.must(export+"/api --from-token-file "+secret, "a/b")
	exported := c.must(export + "/api/ --from-user ann --from-password-file " + secret)
	c.answers(exported, "schema import -", 0, "2 versions and 1 setting imported", "validateFields")
	c.must("schema list a/b --deleted", "a/b 1 (deleted) 7 AVRO a/b 2 9 AVRO")
	c.must("schema config", "NONE")
}
