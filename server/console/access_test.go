package console_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

const messagesPath = "/console/messages?topic=orders"

func TestRootIsTextUnlessHTMLIsAskedFor(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.expect("curl", b.send("GET", "/", ""), http.StatusOK, "balsa test\n")
	b.expect("the manual for curl", b.send("GET", "/docs/console", ""), http.StatusOK, "# Console\n")
	browser := b.with("Accept", "text/html")
	if got := browser.send("GET", "/", ""); got.header.Get("Location") != "/console/overview" {
		t.Errorf("a browser: %d %v", got.status, got.header)
	}
	b.expect("the manual", browser.send("GET", "/docs/console", ""), http.StatusOK, `<h1 id="console">`)
	b.expect("its Markdown", browser.send("GET", "/docs/console.md", ""), http.StatusOK, "# Console\n")
	b.expect("the search", b.send("GET", "/console/search?q=something+STOLEN", ""), http.StatusOK, `href="/docs/security#when-something-was-stolen"`)
}

// A form changes something only with its token, under the broker's own host name, from the console's own site, and
// after the confirmation.
func TestChangesNeedTokenHostAndConfirmation(t *testing.T) {
	t.Parallel()
	b := start(t, "balsa.console.hosts", "console.example")
	b.createTopic("orders", 1)
	const path = "/console/do/produce?topic=orders"
	token := hidden(t, b.send("GET", path, ""), "token")
	question := b.send("POST", path, "value=hello&confirm=yes&token="+token)
	b.expect("the question", question, http.StatusOK, "| balsa produce orders")
	confirmation := confirmationOf(t, question)
	for what, got := range map[string]reply{
		"no token":           b.send("POST", path, confirmation),
		"a wrong token":      b.send("POST", path, confirmation+"&token=x"+token),
		"another site":       b.with("Sec-Fetch-Site", "cross-site").send("POST", path, confirmation+"&token="+token),
		"another port":       b.with("Origin", "http://127.0.0.1:1").send("POST", path, confirmation+"&token="+token),
		"a foreign name":     b.with("Host", "other.example").send("POST", path, confirmation+"&token="+token),
		"the form under it":  b.with("Host", "other.example").send("GET", path, ""),
		"records under it":   b.with("Host", "other.example").send("GET", messagesPath, ""),
		"JSON under it":      b.with("Host", "other.example").try("produce", "topic", "orders"),
		"JSON and no header": b.send("POST", "/v1/console/do/produce", `{"topic":"orders"}`),
	} {
		b.expect(what, got, http.StatusForbidden, "")
	}
	b.expect("a GET", b.send("GET", path+"&"+confirmation+"&token="+token, ""), http.StatusOK, "Preview")
	b.expect("a preview", b.try("produce?preview=true", "topic", "orders"), http.StatusOK, "Write a record")
	b.expect("a misspelt preview", b.try("produce?preview=yes", "topic", "orders"), http.StatusBadRequest, "true or false")
	b.expect("a misspelt field", b.try("produce", "topic", "orders", "valeu", "x"), http.StatusBadRequest, "no field")
	b.expect("a large value", b.try("produce", "topic", "orders", "value", strings.Repeat("x", 1<<20+1)), http.StatusBadRequest, "more than 1.0 MiB")
	if n := b.records("orders"); n != 0 {
		t.Fatalf("%d records without a confirmation", n)
	}

	done := b.send("POST", path, confirmation+"&token="+token)
	b.expect("the page after it", b.send("GET", done.header.Get("Location"), ""), http.StatusOK, "written to partition 0 at offset 0")
	var log strings.Builder
	_, _ = b.log.WriteTo(&log)
	if !strings.Contains(log.String(), `audit=change user=User:ANONYMOUS host=127.0.0.1 api="console produce"`) || strings.Contains(log.String(), "hello") || b.records("orders") != 1 {
		t.Errorf("%d records, and the log:\n%s", b.records("orders"), &log)
	}
}

func TestAnonymousVisitorsSeeRecordsOnlyWhereAllowed(t *testing.T) {
	t.Parallel()
	const setting = "balsa.console.anonymous.access"
	for name, c := range map[string]struct {
		set         []string
		here, afar  int
		afarIsNamed string
		overview    string
	}{
		"by default": {nil, http.StatusOK, http.StatusForbidden, setting, "All is well"},
		"everywhere": {[]string{setting, "everywhere"}, http.StatusOK, http.StatusOK, "", "All is well"},
		"nowhere": {
			[]string{setting, "nowhere"}, http.StatusForbidden, http.StatusForbidden, setting, "All is well",
		},
		"where Kafka clients log in": {
			[]string{"listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT", "balsa.http.security", "plaintext"},
			http.StatusForbidden, http.StatusForbidden, "balsa.http.security", "without a login",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := start(t, append(c.set, "balsa.console.hosts", "console.example")...)
			b.fill("orders", "billing", "jobs", "text")
			for visitor, want := range map[*testBroker]int{b: c.here, b.with("X-Forwarded-For", "192.0.2.1"): c.afar, b.with("Host", "console.example"): c.afar} {
				says := ""
				if want != http.StatusOK {
					says = c.afarIsNamed
				}
				for _, path := range []string{
					messagesPath, "/console/message?topic=orders&partition=0&offset=0", "/v1/console/value?topic=orders&partition=0&offset=0", "/console/peek?queue=jobs", "/console/find?queue=jobs",
					"/console/dead-letters?queue=jobs", "/console/subjects", "/console/topic-subjects?topic=orders",
				} {
					b.expect(path, visitor.send("GET", path, ""), want, says)
				}
				b.expect("a change", visitor.try("produce", "topic", "orders"), want, says)
				b.expect("the overview", visitor.send("GET", "/console/overview", ""), http.StatusOK, c.overview)
			}
		})
	}
}

// startSecured runs a broker with authentication on its HTTP port, ACLs, and the user shop, who has no permissions.
func startSecured(t *testing.T, set ...string) *testBroker {
	ca, err := certs.NewAuthority("test", time.Now().Add(-time.Hour), time.Now().Add(2*time.Hour))
	testkit.Must(t, err)
	keystore := filepath.Join(t.TempDir(), "broker.pem")
	pair, err := ca.Issue(pkix.Name{CommonName: "broker"}, []string{"127.0.0.1"}, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	testkit.Must(t, errors.Join(err, os.WriteFile(keystore, pair, 0o600)))
	set = append([]string{"super.users", "User:root"}, set...) // otherwise the first user is the administrator
	b := start(t, append(set, "balsa.http.security", "login", "ssl.keystore.location", keystore, "connection.failed.authentication.delay.ms", "0",
		"authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
	roots := x509.NewCertPool()
	certificate, _ := ca.PEM()
	roots.AppendCertsFromPEM(certificate)
	b.root, b.http.Transport = "https://"+b.server.HTTPAddress(), &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	answers, err := kadm.NewClient(b.kafka).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "shop", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "right"}})
	testkit.Must(t, errors.Join(err, answers.Error()))
	return b
}

func (b *testBroker) tryLogin(password, next string) reply {
	form := url.Values{"user": {"shop"}, "password": {password}, "next": {next}, "token": {hidden(b.t, b.send("GET", "/console/login", ""), "token")}}
	return b.send("POST", "/console/login", form.Encode())
}

func (b *testBroker) login() *testBroker {
	cookie, _, _ := strings.Cut(b.tryLogin("right", "").header.Get("Set-Cookie"), ";")
	return b.with("Cookie", cookie)
}

func TestLoginAndItsEnds(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	const page = "/console/topics"
	b.expect("a page", b.send("GET", page, ""), http.StatusSeeOther, "/console/login?next=%2Fconsole%2Ftopics")
	b.expect("JSON", b.send("GET", "/v1"+page, ""), http.StatusUnauthorized, "asks for a user")
	b.expect("Basic", b.with("Authorization", "Basic c2hvcDpyaWdodA==").send("GET", "/v1"+page, ""), http.StatusOK, "")
	b.expect("a wrong password", b.tryLogin("wrong", ""), http.StatusForbidden, "The name or the password is wrong.")
	b.expect("no token", b.send("POST", "/console/login", "user=shop&password=right"), http.StatusForbidden, "load it again")
	const home = "/console/queues" // The user may not see the overview.
	for next, want := range map[string]string{
		page + "?q=a": page + "?q=a", "//other.example/console/": home, "https://other.example/console/": home,
		`/console/../\other.example`: home, "/console/..//other.example": home, "///other.example/../console/": home,
		"/console/overview": home,
	} {
		if got := b.tryLogin("right", next).header.Get("Location"); got != want {
			t.Errorf("after the login for %s: %s", next, got)
		}
	}
	cookie, err := http.ParseSetCookie(b.tryLogin("right", "").header.Get("Set-Cookie"))
	if err != nil || !cookie.HttpOnly || !cookie.Secure || cookie.SameSite != http.SameSiteStrictMode || cookie.MaxAge != 8*3600 {
		t.Errorf("%+v, %v", cookie, err)
	}

	one, other := b.login(), b.login()
	b.expect("the token of another session", one.send("POST", "/console/logout", "token="+hidden(t, other.send("GET", page, ""), "token")), http.StatusForbidden, "")
	b.expect("the cookie on other paths", one.send("GET", "/api/whoami", ""), http.StatusUnauthorized, "")
	events := one.open("GET", "/console/live/topics", "")
	defer events.Body.Close()
	b.expect("logout", one.send("POST", "/console/logout", "token="+hidden(t, one.send("GET", page, ""), "token")), http.StatusSeeOther, "")
	b.expect("after it", one.send("GET", page, ""), http.StatusSeeOther, "login")
	if all, err := io.ReadAll(events.Body); err != nil || !strings.HasSuffix(string(all), "event: login\ndata: \"\"\n\n") {
		t.Errorf("the stream of the session: %q, %v", all, err)
	}

	b.expect("the other session", other.send("GET", page, ""), http.StatusOK, "Log out")
	events = other.open("GET", "/console/live/topics", "")
	defer events.Body.Close()
	_, err = kadm.NewClient(b.kafka).AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "shop", Mechanism: kadm.ScramSha256}}, nil)
	testkit.Must(t, err)
	_, _ = io.Copy(io.Discard, events.Body) // it ends with the session
	b.expect("after the user was deleted", other.send("GET", page, ""), http.StatusSeeOther, "login")
}

// A user without permissions learns no names and changes nothing through any view or action. Each permission then
// allows the same as it does for a Kafka client.
func TestRightsAreThoseOfClients(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	b.fill("orders", "billing", "jobs", "a-secret")
	b.register("orders-value", object{"schema": orderV1})
	shop := b.login()
	values := map[string]string{
		"topic": "orders", "group": "billing", "queue": "jobs", "partition": "0", "offset": "0", "broker": "1", "partitions": "orders:0", "to": "1",
		"name": "retention.ms", "value": "5", "quota": "producer_byte_rate", "subject": "orders-value",
		"exchange": "jobs", "destination": "jobs", "binding": "a-secret", "policy": "jobs", "pattern": "literal", "definition": "max-length=1",
		"backup": "latest", "mirror": "old", "user": "shop", "operations": "all", "schema": orderV1,
		"connection": b.connect("bystander").Name,

		"vhost": "web", "owner": "/", "taker": "web", "role": "readers", "member": "User:ann", "limit": "partitions",
		"link": "jobs", "since": "1h", "from": "amqp://guest@127.0.0.1:1",
	}
	b.moveIn("rabbit")
	b.call("PUT", object{"value": object{"uri": "amqp://"}}, "parameters", "federation-upstream", "/", "jobs")
	b.call("PUT", object{"limits": object{"max-partitions": 9}}, "vhosts", "web")
	client := operations.NewClient(b.kafka).API()
	_, err := client.CreateRole(t.Context(), "/", "readers")
	testkit.Must(t, err)
	_, err = client.AddRoleMember(t.Context(), "/", "readers", "ann")
	testkit.Must(t, err)
	for _, w := range console.Views() {
		query := required(w.Fields, values)
		got := shop.send("GET", "/v1/console/"+w.Name+query, "")
		names := regexp.MustCompile("a-secret|orders|billing|jobs").MatchString(got.body)
		if got.status != http.StatusForbidden && (got.status != http.StatusOK || query != "?" || names) {
			t.Errorf("%s: %d %s", w.Name, got.status, got.body)
		}
	}
	more := map[string][]string{
		"publish": {"key", "jobs"}, "set-setting": {"name", "log.retention.ms", "value", "5"}, "unset-setting": {"topic", "orders"}, "set-topic-setting": {"value", "5"},
		"set-quota": {"client", "c"}, "remove-quota": {"client", "c"}, "create-topic": {"topic", "more"},
		"add-partitions": {"partitions", "3"}, "create-user": {"user", "more", "password", "p"}, "set-password": {"password", "p"}, "add-acl": {"name", "*"},
		"reassign": {"to", "1"}, "grow-queue": {"partitions", "2"},
		"control-rabbitmq-mirror": {"mirror", "rabbit"}, "delete-rabbitmq-mirror": {"mirror", "rabbit"},
		"control-link": {"kind", "upstream"}, "delete-link": {"kind", "upstream"},
		"create-vhost": {"vhost", "more"}, "create-role": {"role", "more"}, "take-share": {"vhost", "web"},
		"remove-acl": {"permission", "allow", "operation", "describe", "resource", "topic", "name", "orders", "host", "127.0.0.1"},
	}
	tryAll := func(user string) {
		for _, a := range console.Actions() {
			var fields []string
			for _, f := range a.Fields {
				if f.Required {
					fields = append(fields, f.Name, values[f.Name])
				}
			}
			b.expect(user+": "+a.Name, shop.try(a.Name, append(fields, more[a.Name]...)...), http.StatusForbidden, "")
		}
	}
	tryAll("no right")
	allow := b.allow
	allow(kadm.NewACLs().Topics("orders", "jobs").Groups("billing"), kadm.OpDescribe)
	b.expect("the group", shop.send("GET", "/v1/console/group?group=billing", ""), http.StatusOK, `"lag":2`)
	b.expect("the overview", shop.send("GET", "/console/overview", ""), http.StatusForbidden, "needs describe on the cluster")
	allow(kadm.NewACLs().Clusters(), kadm.OpDescribe)
	b.expect("the overview", shop.send("GET", "/console/overview", ""), http.StatusOK, "without a login")
	tryAll("describe")
	b.expect("records", shop.send("GET", messagesPath, ""), http.StatusForbidden, "TOPIC_AUTHORIZATION_FAILED")
	allow(kadm.NewACLs().Topics("orders"), kadm.OpRead)
	b.expect("records", shop.send("GET", messagesPath, ""), http.StatusOK, "a-secret")
	allow(kadm.NewACLs().Topics("orders"), kadm.OpWrite)
	b.expect("produce", shop.try("produce", "topic", "orders"), http.StatusOK, "was written")
	b.expect("under a foreign name", shop.with("Host", "other.example").try("produce", "topic", "orders"), http.StatusForbidden, "balsa.console.hosts")
	if n := b.records("orders"); n != 4 {
		t.Errorf("%d records", n)
	}
}
